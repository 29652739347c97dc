//! A network namespace for the nodes of a test, in which selected packets are dropped.

use std::fs;
use std::io::Write;
use std::process::{Child, Command, Stdio};

use crate::nodes::{is_root, wait_until};

/// A network namespace. It exists as long as the process that holds it.
pub(crate) struct Network(Child);

impl Network {
    /// A network with a loopback device. If that is not possible, prints the reason and returns `None`.
    pub(crate) fn new() -> Option<Network> {
        if !is_root("a network namespace") {
            return None;
        }
        let holder = Command::new("unshare").args(["--net", "sleep", "600"]).stdin(Stdio::null()).spawn();
        let Ok(holder) = holder else {
            eprintln!("skipped: there is no unshare");
            return None;
        };
        let network = Network(holder);
        let namespace = |process: &str| fs::read_link(format!("/proc/{process}/ns/net")).ok();
        wait_until("the process has left this network", || {
            let own = namespace(&network.0.id().to_string());
            own.is_some() && own != namespace("self")
        });
        let is_up = network.command("ip").args(["link", "set", "lo", "up"]).status();
        let has_nft = network.command("nft").args(["list", "ruleset"]).status();
        if ![is_up, has_nft].into_iter().all(|status| status.is_ok_and(|status| status.success())) {
            eprintln!("skipped: ip and nft are needed");
            return None;
        }
        Some(network)
    }

    /// A program that runs in this network.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new("nsenter");
        command.args([&self.option(), program]);
        command
    }

    /// The option with which `nsenter` starts a program in this network.
    pub(crate) fn option(&self) -> String {
        format!("--net=/proc/{}/ns/net", self.0.id())
    }

    /// Drops all packets between nodes that match this nftables expression.
    pub(crate) fn drop_packets(&self, which: &str) {
        let rules = ["sport", "dport"].map(|port| format!("tcp {port} 16379 {which} drop;")).concat();
        self.set_rules(&format!(
            "table inet loss {{ chain input {{ type filter hook input priority 0; {rules} }}; }}"
        ));
    }

    /// Stops dropping packets.
    pub(crate) fn repair(&self) {
        self.set_rules("flush ruleset");
    }

    fn set_rules(&self, rules: &str) {
        let mut nft =
            self.command("nft").args(["-f", "-"]).stdin(Stdio::piped()).spawn().expect("nft is installed");
        nft.stdin.take().expect("a pipe").write_all(rules.as_bytes()).expect("nft reads");
        assert!(nft.wait().expect("a child").success(), "{rules}");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
