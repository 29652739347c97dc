//! Reads certificates and private keys from files in PEM format, as editors and shells have left them.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use quorate_base::text;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The longest file. All CAs that browsers trust need 200 kB.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Reads all certificates in a file; there must be at least one. `setting` is the name of the setting that
/// contains the path, for error messages.
pub fn read_certificates(path: &Path, setting: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = read(path, setting)?;
    let is_certificate = |line: &&str| line.starts_with("-----BEGIN ") && line.ends_with(" CERTIFICATE-----");
    let count = text.lines().filter(is_certificate).count();
    let found: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes()).filter_map(Result::ok).collect();
    let path = path.display();
    if count == 0 {
        return Err(format!("{path} ({setting}) contains no certificate in PEM format{}", advice(&text)));
    }
    // A CA that is ignored would only be noticed when a connection fails.
    if found.len() < count {
        return Err(format!(
            "{} of the {count} certificates in {path} ({setting}) cannot be read: they are damaged, \
             incomplete or in another format than BEGIN CERTIFICATE",
            count - found.len()
        ));
    }
    Ok(found)
}

/// Reads the first private key in a file. The errors quote nothing of it.
pub(super) fn read_key(path: &Path, setting: &str) -> Result<PrivateKeyDer<'static>, String> {
    let text = read(path, setting)?;
    let path = path.display();
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|error| {
        if text.contains("ENCRYPTED") {
            return format!(
                "the private key in {path} ({setting}) is encrypted; decrypt it with 'openssl pkey -in \
                 KEY -out FILE', and use FILE"
            );
        }
        match error {
            Error::NoItemsFound => {
                format!("{path} ({setting}) contains no private key in PEM format{}", advice(&text))
            }
            _ => format!("the private key in {path} ({setting}) is damaged or incomplete"),
        }
    })
}

/// Advice to append to the error about a file that is not in PEM format. Empty unless the file seems to be in
/// a binary format that openssl can convert.
fn advice(text: &str) -> &'static str {
    // Files in the formats DER and PKCS #12 begin with this byte.
    if text.starts_with('0') { "; convert it with openssl" } else { "" }
}

/// Reads a file. Each line that begins or ends a section is on a line of its own in the result: in the output
/// of `cat one.crt >> all.crt` it may follow another one, and in environment variables there are no lines.
fn read(path: &Path, setting: &str) -> Result<String, String> {
    let failed = |error| format!("cannot read {} ({setting}): {error}", path.display());
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("{} ({setting}) has more than {FILE_BYTES_MAX} bytes", path.display()));
    }
    // The names between the certificates can be in any encoding.
    let text = text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes));
    let text = text.replace("\\n", "\n").replace("-----BEGIN ", "\n-----BEGIN ");
    let text = text.replace("-----END ", "\n-----END ").replace("CERTIFICATE-----", "CERTIFICATE-----\n");
    let lines = text.replace("KEY-----", "KEY-----\n");
    Ok(lines.lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("\n"))
}
