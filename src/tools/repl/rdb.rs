//! `quorate cli --rdb`: receives all keys as an RDB file, with the command SYNC.

use std::fs::{self, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use quorate_client::{Client, encode};
use quorate_console::Failure;

/// The longest line before the file, in bytes.
const LINE_BYTES_MAX: u64 = 4096;

/// Writes the RDB file to `file`, or to stdout for `-`. A file is only replaced by a complete one.
pub(super) fn download(client: Client, file: &str) -> Result<(), Failure> {
    let path = Path::new(file);
    let written = if file == "-" {
        receive(client, &mut io::stdout().lock())
    } else if path.symlink_metadata().is_ok_and(|metadata| !metadata.is_file()) {
        let output = OpenOptions::new().write(true).truncate(true).open(path);
        output.and_then(|mut output| receive(client, &mut output))
    } else {
        replace(client, path)
    };
    written.map_err(|error| Failure::io(format!("the transfer to {file} has failed: {error}")))?;
    eprintln!("Transfer finished with success.");
    Ok(())
}

fn replace(client: Client, path: &Path) -> io::Result<()> {
    let unfinished = path.with_added_extension(format!("{}.unfinished", quorate_runtime::arbitrary_seed()));
    // If the mode of the old file cannot be set, the new one stays private.
    let mode = if path.exists() { 0o600 } else { 0o644 };
    let mut output = OpenOptions::new().write(true).create_new(true).mode(mode).open(&unfinished)?;
    inherit_access(&output, path);
    let written = receive(client, &mut output).and_then(|()| output.sync_all());
    written.and_then(|()| fs::rename(&unfinished, path)).or_else(|error| {
        fs::remove_file(&unfinished)?;
        Err(error)
    })
}

/// Gives a new file the owner and the mode that a write in place would keep. This can fail: only root may
/// give a file away, and some file systems have no modes.
fn inherit_access(new: &fs::File, path: &Path) {
    if let Ok(old) = path.metadata() {
        let mask = if fchown(new, Some(old.uid()), Some(old.gid())).is_ok() { 0o777 } else { 0o707 };
        let _ = new.set_permissions(fs::Permissions::from_mode(old.mode() & mask));
    } else if let Ok(node) = path.with_file_name("quorate").join("identity").symlink_metadata() {
        // The node in this directory refuses to start beside a dump that it cannot read.
        let volume = path.with_file_name(".").metadata().ok().filter(|it| it.uid() == node.uid());
        let _ = fchown(new, volume.map(|it| it.uid()), None);
    }
}

fn receive(mut client: Client, output: &mut impl Write) -> io::Result<()> {
    if let Some(error) = client.request(&["REPLCONF", "capa", "eof", "rdb-only", "1"])?.error() {
        return Err(io::Error::other(String::from_utf8_lossy(error)));
    }
    client.send(&encode(&["SYNC"]))?;
    copy(&mut BufReader::new(client.into_stream()), output)?;
    output.flush()
}

/// Copies the file in the reply to SYNC. It begins with its length, or with a mark that also follows it.
fn copy(input: &mut impl BufRead, output: &mut impl Write) -> io::Result<()> {
    let cut_off = || io::Error::other("the server has closed the connection");
    let mut line = String::new();
    // A server sends empty lines while it prepares the file.
    while line.trim().is_empty() {
        line.clear();
        if input.take(LINE_BYTES_MAX).read_line(&mut line)? == 0 {
            return Err(cut_off());
        }
    }
    let line = line.trim();
    if let Some(length) = line.strip_prefix('$').and_then(|length| length.parse().ok()) {
        return if io::copy(&mut input.take(length), output)? == length { Ok(()) } else { Err(cut_off()) };
    }
    let mark = line.strip_prefix("$EOF:").filter(|mark| !mark.is_empty());
    let mark = mark.ok_or_else(|| io::Error::other(line.trim_start_matches('-')))?;
    let mut unwritten = Vec::new();
    while unwritten != mark.as_bytes() {
        let count = input.fill_buf().map(|bytes| unwritten.write(bytes))??;
        if count == 0 {
            return Err(cut_off());
        }
        input.consume(count);
        let end = unwritten.len().saturating_sub(mark.len());
        output.write_all(unwritten.drain(..end).as_slice())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copied(reply: &str) -> Result<String, String> {
        let mut output = Vec::new();
        let result = copy(&mut BufReader::with_capacity(3, reply.as_bytes()), &mut output);
        result.map(|()| String::from_utf8(output).unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_complete_file_is_a_success() {
        assert_eq!(copied("\n\n$EOF:mark\r\nthe filemark").unwrap(), "the file");
        assert_eq!(copied("$8\r\nthe file").unwrap(), "the file");
        assert_eq!(copied("-NOPERM no\r\n").unwrap_err(), "NOPERM no");
        for reply in ["$EOF:mark\r\nthe filemar", "$9\r\nthe file", "\n"] {
            assert!(copied(reply).unwrap_err().contains("closed"), "{reply}");
        }
    }
}
