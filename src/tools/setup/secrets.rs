//! Creates and changes the secret of the nodes, and the passwords.

use quorate_base::hexadecimal;
use quorate_console::{Failure, password, shell_path};
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};

use super::directory::{Directory, PRIVATE};

/// The hash of the secret that step 2 has put first. It tells that step from step 1.
const PROMOTED_SECRET: &str = "promoted-secret";

/// The hashes of the earlier files `password`. `install` replaces only these, and none that was set by hand.
pub(super) const OLD_PASSWORDS: &str = "old-passwords";

/// The password with which Prometheus logs in as the user `monitor`.
pub(super) const MONITOR_PASSWORD: &str = "monitor-password";

fn random() -> Result<Vec<u8>, Failure> {
    let mut bytes = [0; 32];
    SystemRandom::new().fill(&mut bytes).map_err(|_| Failure::io("the system has no random bytes"))?;
    Ok(hexadecimal::encode(&bytes).into_bytes())
}

pub(super) fn hash(bytes: &[u8]) -> String {
    hexadecimal::encode(digest(&SHA256, bytes).as_ref())
}

fn write_lines(top: &Directory, name: &str, lines: &[&[u8]]) -> Result<(), Failure> {
    top.write(name, &[&lines.join(&b'\n')[..], b"\n"].concat(), PRIVATE)
}

/// Writes both files for a new cluster.
pub(super) fn create(top: &Directory) -> Result<(), Failure> {
    ["secret", "password"].into_iter().try_for_each(|name| write_lines(top, name, &[&random()?]))
}

/// Writes the password for Prometheus, unless the directory has one.
pub(super) fn provide_monitor_password(top: &Directory) -> Result<(), Failure> {
    if top.has(MONITOR_PASSWORD) {
        return Ok(());
    }
    write_lines(top, MONITOR_PASSWORD, &[&random()?])
}

/// Takes the next of the three steps to a new secret, and describes it. Nodes that are one step apart accept
/// each other.
pub(super) fn advance_secret(top: &Directory) -> Result<String, Failure> {
    let secrets = password::read_peer_secret(&top.0.join("secret"), false)?;
    let again = "When all hosts are updated, run --new-secret again.";
    match secrets.split(|byte| *byte == b'\n').collect::<Vec<_>>()[..] {
        [new, _] if top.read_or_empty(PROMOTED_SECRET)? == hash(new).as_bytes() => {
            write_lines(top, "secret", &[new])?;
            Ok("Step 3 of 3: the old secret is removed.".to_owned())
        }
        [old, new] => {
            top.write(PROMOTED_SECRET, hash(new).as_bytes(), PRIVATE)?;
            write_lines(top, "secret", &[new, old])?;
            Ok(format!("Step 2 of 3: the nodes use the new secret. {again}"))
        }
        _ => {
            top.remove(PROMOTED_SECRET)?;
            write_lines(top, "secret", &[&secrets, &random()?])?;
            Ok(format!("Step 1 of 3: the nodes also accept a new secret. {again}"))
        }
    }
}

/// Writes another password. Returns the commands that give it to the cluster.
pub(super) fn replace_password(top: &Directory) -> Result<String, Failure> {
    let mut hashes = top.read_or_empty(OLD_PASSWORDS)?;
    hashes.extend(hash(&top.read("password")?).bytes());
    write_lines(top, OLD_PASSWORDS, &[&hashes])?;
    let new = random()?;
    write_lines(top, "password", &[&new])?;
    let (file, hash) = (shell_path(&top.0.join("password")), hash(&new));
    Ok(format!(
        "The cluster does not have the new password yet. Add it, on any host:\n  \
         sudo quorate cli acl setuser default '#{hash}'\n\
         When all clients have {file}, remove the old password:\n  \
         sudo quorate cli acl setuser default resetpass '#{hash}'"
    ))
}
