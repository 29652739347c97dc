//! Reads the common name and the key type of a certificate, which rustls does not expose.

#![allow(
    clippy::redundant_closure_for_method_calls,
    reason = "the methods are not general in their lifetimes"
)]

use yasna::tags::{TAG_IA5STRING, TAG_PRINTABLESTRING, TAG_TELETEXSTRING, TAG_UTF8STRING};
use yasna::{ASN1Result, BERReader, BERReaderSeq, Tag};

/// The object identifier of the attribute `CN`.
const COMMON_NAME: [u64; 4] = [2, 5, 4, 3];

/// The subject of a certificate (RFC 5280, section 4.1).
pub(super) struct Subject {
    /// `None` unless there is exactly one: programs differ in which of several they use.
    pub(super) common_name: Option<String>,
    /// The content of the key's `AlgorithmIdentifier`.
    pub(super) key_algorithm: Vec<u8>,
}

impl Subject {
    /// `None` if the bytes are not a certificate. Does not verify anything.
    pub(super) fn of(certificate: &[u8]) -> Option<Subject> {
        yasna::parse_ber(certificate, |reader| first_of(reader, |signed| signed.read_sequence(read_signed)))
            .ok()
    }
}

/// Reads the fields of a `TBSCertificate`.
fn read_signed(fields: &mut BERReaderSeq<'_, '_>) -> ASN1Result<Subject> {
    fields.read_optional(|version| version.read_tagged(Tag::context(0), |it| it.read_der()))?;
    // The serial number, the algorithm of the signature, the issuer, and the validity.
    for _ in 0..4 {
        fields.next().read_der()?;
    }
    let common_name = read_common_name(fields.next())?;
    let key_algorithm = first_of(fields.next(), |it| it.read_tagged_der())?.value().to_vec();
    skip_rest(fields)?;
    Ok(Subject { common_name, key_algorithm })
}

fn read_common_name(name: BERReader<'_, '_>) -> ASN1Result<Option<String>> {
    let mut values = Vec::new();
    name.read_sequence_of(|set| {
        set.read_set_of(|attribute| {
            attribute.read_sequence(|parts| {
                let (kind, value) = (parts.next().read_oid()?, parts.next().read_tagged_der()?);
                values.extend((kind.components()[..] == COMMON_NAME).then_some(value));
                Ok(())
            })
        })
    })?;
    let [value] = &values[..] else { return Ok(None) };
    let is_text = value.tag() == TAG_UTF8STRING
        || [TAG_PRINTABLESTRING, TAG_IA5STRING, TAG_TELETEXSTRING].contains(&value.tag())
            && value.value().is_ascii();
    Ok(String::from_utf8(value.value().to_vec()).ok().filter(|_| is_text))
}

/// Reads the first element of a sequence, and skips the others.
fn first_of<'a, T>(
    sequence: BERReader<'a, '_>,
    read: impl for<'b> FnOnce(BERReader<'a, 'b>) -> ASN1Result<T>,
) -> ASN1Result<T> {
    sequence.read_sequence(|elements| {
        let first = read(elements.next())?;
        skip_rest(elements).map(|()| first)
    })
}

fn skip_rest(elements: &mut BERReaderSeq<'_, '_>) -> ASN1Result<()> {
    while elements.read_optional(|it| it.read_der())?.is_some() {}
    Ok(())
}
