//! The directory with a systemd timer for the nightly backup, and the script that installs it.

use quorate_console::Failure;

use super::directory::{Directory, PUBLIC, SCRIPT};
use super::editable::EditableFiles;
use super::issuer::Issuer;
use super::plan::Plan;
use super::settings;

/// The name of the directory, and of the user in its certificate.
pub(super) const NAME: &str = "nightly-backup";

/// Writes the directory. It has neither the password nor the certificate of the user `default`.
pub(super) fn write(
    top: &Directory,
    issuer: &Issuer,
    plan: &Plan,
    files: &mut EditableFiles<'_>,
) -> Result<(), Failure> {
    let directory = Directory::create(top.0.join(NAME))?;
    issuer.provide(&directory, "backup", NAME, &[])?;
    directory.write("ca.crt", &top.read("ca.crt")?, PUBLIC)?;

    for (name, text, mode) in [
        ("client.toml", settings::for_backup(plan, NAME).as_str(), PUBLIC),
        ("quorate-backup.service", include_str!("quorate-backup.service"), PUBLIC),
        ("quorate-backup.timer", include_str!("quorate-backup.timer"), PUBLIC),
        ("install", include_str!("install.sh"), SCRIPT),
    ] {
        files.write(&format!("{NAME}/{name}"), text, mode)?;
    }
    Ok(())
}
