//! Replies of an S3 server. The first line of an input has the status and the region of the bucket, and the
//! body follows. HTTP itself is left to the crate `ureq`, so no socket is needed.

use std::io::ErrorKind;

use quorate_base::escape::is_printable;
use quorate_migrate::s3::reply::{self, Error, Page};

use super::verdict::Verdict;
use super::weigh::weigh;

const PREFIX: &str = "a/";

/// The parser reserves a node for each `<`, and an attribute for each `=`.
const MEMORY_PER_BYTE: u64 = 256;
const MEMORY_MORE: u64 = 16 << 10;

/// Reads the input as the reply to each kind of request.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let text = String::from_utf8_lossy(input);
    let (head, body) = text.split_once('\n').unwrap_or(("", &text));
    let (results, weight) = weigh(|| {
        check_refusal(head, body);
        let page = reply::page(body, PREFIX).map(|page| check_page(&page));
        [page, reply::upload_id(body).map(drop), reply::completion(body)]
    });
    for error in results.iter().filter_map(|result| result.as_ref().err()) {
        assert_ne!(
            check_error(error),
            Some(ErrorKind::NotFound),
            "a wrong reply looks like an empty archive"
        );
    }
    let decoded = results.iter().flatten().count() as u64;
    assert!(decoded <= 1, "the reply confirms different requests");
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

fn check_refusal(head: &str, body: &str) {
    let (status, region) = head.split_once(' ').map_or((head, None), |(status, it)| (status, Some(it)));
    if let Ok(code) = status.parse() {
        let is_missing = check_error(&reply::refusal(code, region, body)) == Some(ErrorKind::NotFound);
        assert!(!is_missing || status == "404", "an outage looks like a missing object");
    }
}

/// The message is one short line. Returns the kind of a lasting error.
fn check_error(error: &Error) -> Option<ErrorKind> {
    let (text, kind) = match error {
        Error::Temporary(text) => (text.clone(), None),
        Error::Lasting(error) => (error.to_string(), Some(error.kind())),
    };
    assert!((1..=300).contains(&text.chars().count()) && text.chars().all(is_printable), "{text:?}");
    kind
}

/// Each name is that of an object directly below the prefix, however the server has encoded it.
fn check_page(page: &Page) {
    let element = |name: &str, text: &str| {
        let text: String = text.chars().map(|it| format!("&#{};", u32::from(it))).collect();
        format!("<{name}>{text}</{name}>")
    };
    let mut text = element("IsTruncated", "false");
    for (name, version) in &page.files {
        assert!(!name.is_empty() && !name.contains('/'), "{name:?} is not directly below the prefix");
        let (key, tag) = (element("Key", &format!("{PREFIX}{name}")), element("ETag", &version.tag));
        text += &format!("<Contents>{key}{tag}<Size>{}</Size></Contents>", version.bytes);
    }
    let again = reply::page(&format!("<ListBucketResult>{text}</ListBucketResult>"), PREFIX);
    assert_eq!(again.expect("a valid list").files, page.files);
}

pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let objects = ["a/1", "a/&lt;&#228;", "<![CDATA[a/&]]>", "a/b/2", "b"].map(|key| {
        format!(
            "<Contents><Key>{key}</Key><LastModified>2026-01-02T03:04:05Z</LastModified>\
             <ETag>&quot;5e&quot;</ETag><Size>7</Size></Contents>"
        )
    });
    let list = |objects: &str, end: &str| {
        format!(
            "200\n<?xml version=\"1.0\"?><ListBucketResult xmlns=\"s3\">{objects}{end}</ListBucketResult>"
        )
    };
    let error =
        |head: &str, code: &str| format!("{head}\n<Error><Code>{code}</Code><Message>No.</Message></Error>");
    let texts = [
        list("", "<IsTruncated>false</IsTruncated>"),
        list(&objects.concat(), "<!-- the end --><IsTruncated>false</IsTruncated>"),
        list(&objects[0], "<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>"),
        "200\n<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>".into(),
        "200\n  <s:CompleteMultipartUploadResult xmlns:s='s3'/>".into(),
        error("404", "NoSuchKey"),
        error("403 eu-west-1", "AccessDenied"),
        error("400", "RequestTimeout"),
        "503\n<!DOCTYPE html [<!ENTITY a \"b\">]><html>&a;</html>".into(),
    ];
    texts.map(String::into_bytes).into()
}
