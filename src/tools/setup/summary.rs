//! The text that tells the operator what a run has written, and what to do next.

use std::path::Path;

use quorate_console::shell_path;

use super::editable::{Outcome, Outcomes};
use super::nightly_backup;
use super::plan::Plan;
use super::settings::{endpoint, listen_host};

/// The files for other programs, and the guides that install them.
const GUIDES: [(&str, &str); 4] = [
    ("haproxy.cfg", "docs/build/connect.md"),
    ("prometheus.yml", "docs/run/monitor.md"),
    ("alerts.yml", "docs/run/monitor.md"),
    (nightly_backup::NAME, "docs/run/back-up.md"),
];

/// A run that has written all its files.
pub(super) struct Run<'a> {
    pub(super) directory: &'a Path,
    /// The plan of the previous run; `None` for a new cluster.
    pub(super) old: Option<&'a Plan>,
    pub(super) plan: &'a Plan,
    pub(super) clients: &'a [String],
    pub(super) has_new_certificates: bool,
    /// What `--new-secret` and `--new-password` have done.
    pub(super) secret_notes: &'a [String],
    pub(super) outcomes: &'a Outcomes,
}

impl Run<'_> {
    pub(super) fn summary(&self) -> String {
        let paragraphs = [
            self.directories(),
            self.steps_for_nodes(),
            self.steps_for_learners(),
            self.other_files(),
            self.edited_files(),
        ];
        let paragraphs = paragraphs.iter().filter(|lines| !lines.is_empty()).map(|lines| lines.join("\n"));
        paragraphs.chain(self.secret_notes.iter().cloned()).collect::<Vec<_>>().join("\n\n") + "\n"
    }

    fn file(&self, name: &str) -> String {
        shell_path(&self.directory.join(name))
    }

    /// Whether the hosts need their files again, although no address has changed.
    fn is_renewed(&self) -> bool {
        self.has_new_certificates || !self.secret_notes.is_empty()
    }

    fn directories(&self) -> Vec<String> {
        let mark = |id| if self.old.is_some_and(|old| old.host(id).is_none()) { " (new)" } else { "" };
        let member =
            |(id, host)| format!("{}  for {host}{}", self.file(&self.plan.directory_of(id)), mark(id));
        let client = |user| {
            format!("{}  for the user {user}, with its .key", self.file(&format!("clients/{user}.crt")))
        };

        self.plan.members().map(member).chain(self.clients.iter().map(client)).collect()
    }

    fn steps_for_nodes(&self) -> Vec<String> {
        let install = "Copy each node's directory to its host, and run its script 'install' there as root";
        let has_changed =
            self.old.is_none_or(|old| old.nodes().ne(self.plan.nodes()) || old.aliases != self.plan.aliases);

        let mut lines = Vec::new();
        match self.old {
            None => lines.push(format!(
                "{install}.\nClients need {} and {}. Keep the directory, and keep it private.",
                self.file("ca.crt"),
                self.file("password")
            )),
            Some(old) if has_changed || self.is_renewed() => {
                let order = "on one host after the other, when 'quorate status' shows no problem";
                lines.push(format!("{install},\n{order}."));
                lines.extend(old.nodes().filter_map(|(id, host)| self.step_for_former_host(id, host)));
            }
            Some(_) => {}
        }
        if has_changed && self.plan.nodes().count() < 3 {
            lines.push("With fewer than three hosts, the cluster stops when one fails.".to_owned());
        }
        lines
    }

    /// What to do if a node is no longer at this host.
    fn step_for_former_host(&self, id: usize, host: &str) -> Option<String> {
        let Some(new) = self.plan.host(id) else {
            return Some(format!("Then run 'systemctl disable --now quorate' on {host}."));
        };
        let listeners = change_of_listeners(host, new, self.plan.port);
        (new != host).then(|| format!("Begin with {new}, whatever 'quorate status' shows.{listeners}"))
    }

    /// Unlike a voter, a learner is added and removed with commands.
    fn steps_for_learners(&self) -> Vec<String> {
        let has_new_aliases = self.old.is_some_and(|old| old.aliases != self.plan.aliases);
        let remove = |id| format!("  sudo quorate member remove {id}");

        let mut lines = Vec::new();
        for (id, host) in self.plan.learners() {
            let directory = self.file(&self.plan.directory_of(id));
            let install = format!("Copy {directory} to {host}, and run its script 'install' there as root.");
            let address = endpoint(host, self.plan.peer_port());
            let add = format!("  sudo quorate member add {id} 'tls:{address}' --learner");
            match self.old.and_then(|old| old.host(id)) {
                None => lines.push(format!("{install} Then, on a node's host:\n{add}")),
                Some(old) if old != host => {
                    let listeners = change_of_listeners(old, host, self.plan.peer_port());
                    lines
                        .push(format!("{install}{listeners} Then, on a node's host:\n{}\n{add}", remove(id)));
                }
                Some(_) if has_new_aliases || self.is_renewed() => lines.push(install),
                Some(_) => {}
            }
        }

        let former = self.old.into_iter().flat_map(Plan::learners);
        for (id, host) in former.filter(|(id, _)| self.plan.host(*id).is_none()) {
            let stop = format!("Run 'systemctl disable --now quorate' on {host}.");
            lines.push(format!("{stop} Then, on a node's host:\n{}", remove(id)));
        }
        lines
    }

    fn other_files(&self) -> Vec<String> {
        let line = |(name, guide): (&str, &str)| {
            let has = |wanted| {
                let mut outcomes = self.outcomes.iter();
                outcomes.any(|(path, outcome)| Path::new(path).starts_with(name) && *outcome == wanted)
            };
            let has_new_certificate = name == nightly_backup::NAME && self.has_new_certificates;

            if has(Outcome::Created) {
                Some(format!("{} is new; to use it, see {guide}.", self.file(name)))
            } else if has(Outcome::Updated) || has_new_certificate {
                Some(format!("{} has changed; if you use it, install it again ({guide}).", self.file(name)))
            } else {
                None
            }
        };
        GUIDES.into_iter().filter_map(line).collect()
    }

    fn edited_files(&self) -> Vec<String> {
        let edited = self.outcomes.iter().filter(|(_, outcome)| **outcome == Outcome::WrittenBeside);
        let line = |(name, _): (&String, _)| {
            format!(
                "WARNING: {} was edited, so its new version is {}. Merge that into your file, and delete it.",
                self.file(name),
                self.file(&format!("{name}.new"))
            )
        };
        edited.map(line).collect()
    }
}

/// A sentence if a node needs other listen addresses at its new host, because `install` keeps them.
fn change_of_listeners(old: &str, new: &str, port: u16) -> String {
    let [from, to] = [old, new].map(|host| endpoint(listen_host(host), port));
    if from == to {
        return String::new();
    }
    format!(" In its /etc/quorate/quorate.toml, first change {from} to {to}, and so for all ports.")
}
