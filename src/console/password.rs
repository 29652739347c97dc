//! Passwords, and the secret of a cluster. They come from a file or an environment variable, because other
//! users of the machine can see the command line.

use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use log::warn;

use super::{Failure, shell_path};

/// The first character of a text file that some Windows programs save.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// The environment variable for a password.
pub const PASSWORD_VARIABLE: &str = "QUORATE_PASSWORD";

/// The longest password or secret, in bytes.
const SECRET_BYTES_MAX: u64 = 4096;

/// The shortest secret of a cluster, in bytes. Shorter ones could be guessed.
const PEER_SECRET_BYTES_MIN: usize = 16;

/// Reads the password from `file`, if there is one, else from the environment variable.
pub fn read(file: Option<&Path>) -> Result<Option<Vec<u8>>, Failure> {
    match (file, std::env::var_os(PASSWORD_VARIABLE)) {
        (Some(path), _) => read_secret(open(path)?, path).map(Some),
        (None, Some(password)) => {
            let source = format!("the variable {PASSWORD_VARIABLE}");
            single_line(password.into_vec(), &source).map(Some)
        }
        (None, None) => Ok(None),
    }
}

/// Reads the secret that all nodes of a cluster share, or two lines while it changes. Empty without a file.
pub fn read_peer_secret(path: &Path, is_new_cluster: bool) -> Result<Vec<u8>, Failure> {
    if path.as_os_str().is_empty() {
        return Ok(Vec::new());
    }
    let (bytes, source) = (read_bytes(open(path)?, path)?, path.display().to_string());
    let lines = bytes.split(|byte| b"\r\n".contains(byte)).filter(|line| !line.trim_ascii().is_empty());
    let secrets = match lines.collect::<Vec<_>>()[..] {
        // A comment or a title must not become a secret that others can guess.
        [first, second] if is_word(first) && is_word(second) => vec![first.to_vec(), second.to_vec()],
        [_, _, ..] if !bytes.contains(&0) => {
            return Err(Failure::usage(format!(
                "{source} has more than one line; to change the secret, it can have two, each with a secret \
                 in ASCII, without spaces and comments"
            )));
        }
        _ => vec![single_line(bytes.clone(), &source)?],
    };
    if secrets.iter().any(|secret| secret.len() < PEER_SECRET_BYTES_MIN) {
        let message = format!("the secret in {source} must have at least {PEER_SECRET_BYTES_MIN} bytes");
        return Err(Failure::usage(message));
    }
    check_ends(&secrets[0], &source, is_new_cluster)?;
    Ok(secrets.join(&b'\n'))
}

fn is_word(line: &[u8]) -> bool {
    line.iter().all(u8::is_ascii_graphic) && !line.starts_with(b"#")
}

/// Checks a secret in the settings of a node for characters that an editor may have added, and that would
/// be missing on other machines. A wrong encoding is an error in a new cluster. A cluster that exists may
/// use it since its first start, so there it only causes a warning. So does a space, which can be intended.
pub fn check_ends(secret: &[u8], source: &str, is_new_cluster: bool) -> Result<(), Failure> {
    let is_utf16 = secret.starts_with(&[0xff, 0xfe]) || secret.starts_with(&[0xfe, 0xff]);
    let defect = match std::str::from_utf8(secret) {
        _ if is_utf16 => "is in UTF-16; save it as UTF-8",
        Ok(text) if text.starts_with(BYTE_ORDER_MARK) => "begins with a byte order mark; save it without one",
        Ok(text) if text.trim() != text => {
            warn!("the secret in {source} begins or ends with a space, which is a part of the secret");
            return Ok(());
        }
        _ => return Ok(()),
    };
    if is_new_cluster {
        return Err(Failure::usage(format!("the secret in {source} {defect}")));
    }
    warn!(
        "the secret in {source} {defect} on all nodes at the same time, because it is a part of the secret \
         now"
    );
    Ok(())
}

/// Opens a file with a secret. Warns if other users of the machine can read the file.
fn open(path: &Path) -> Result<File, Failure> {
    let failure = |error| cannot_read(path, &error);
    let file = File::open(path).map_err(failure)?;
    if file.metadata().map_err(failure)?.permissions().mode() & 0o007 != 0 {
        let word = shell_path(path);
        warn!("{} is accessible to other users of this machine; run: chmod 600 {word}", path.display());
    }
    Ok(file)
}

/// Reads a password from a file that was read before, and so does not repeat the warnings.
pub fn read_again(path: &Path) -> Result<Vec<u8>, Failure> {
    read_secret(File::open(path).map_err(|error| cannot_read(path, &error))?, path)
}

fn cannot_read(path: &Path, error: &std::io::Error) -> Failure {
    Failure::io(format!("cannot read {}: {error}", path.display()))
}

/// Reads a secret from an open file of one line. `path` is for errors.
pub fn read_secret(file: impl Read, path: &Path) -> Result<Vec<u8>, Failure> {
    single_line(read_bytes(file, path)?, &path.display().to_string())
}

fn read_bytes(file: impl Read, path: &Path) -> Result<Vec<u8>, Failure> {
    let mut secret = Vec::new();
    file.take(SECRET_BYTES_MAX + 1).read_to_end(&mut secret).map_err(|error| cannot_read(path, &error))?;
    if secret.len() as u64 > SECRET_BYTES_MAX {
        let message = format!("{} has more than {SECRET_BYTES_MAX} bytes", path.display());
        return Err(Failure::usage(message));
    }
    Ok(secret)
}

/// Removes the line end after a secret, and empty lines. Rejects an empty secret and one of several lines.
fn single_line(mut secret: Vec<u8>, source: &str) -> Result<Vec<u8>, Failure> {
    let end = secret.iter().position(|byte| b"\r\n".contains(byte)).unwrap_or(secret.len());
    if secret[end..].iter().any(|byte| !byte.is_ascii_whitespace()) {
        let remedy = if secret.contains(&0) { "; if it is in UTF-16, save it as UTF-8" } else { "" };
        return Err(Failure::usage(format!("{source} has more than one line{remedy}")));
    }
    secret.truncate(end);
    if secret.is_empty() {
        return Err(Failure::usage(format!("{source} is empty; it must contain a secret")));
    }
    Ok(secret)
}
