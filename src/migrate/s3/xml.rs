//! Reads the replies of a server. Namespaces are ignored, because servers differ in them.

use roxmltree::{Document, Node};

/// The text of a child element.
pub(super) fn child<'a>(parent: Node<'a, '_>, name: &str) -> Option<&'a str> {
    parent.children().find(|node| node.tag_name().name() == name)?.text()
}

/// The first element with this name, from `root` on.
pub(super) fn descendant<'a, 'text>(root: Node<'a, 'text>, name: &str) -> Option<Node<'a, 'text>> {
    root.descendants().find(|node| node.tag_name().name() == name)
}

/// Passes the root element to `read`, if its name begins like this. rclone omits a final `Result`.
pub(super) fn parse<T>(text: &str, root: &str, read: impl FnOnce(Node<'_, '_>) -> Option<T>) -> Option<T> {
    // Servers send spaces to keep the connection open while they complete an upload.
    let document = Document::parse(text.trim_start()).ok()?;
    Some(document.root_element()).filter(|node| node.tag_name().name().starts_with(root)).and_then(read)
}

/// The code and the message of an error.
pub(super) fn error(text: &str) -> Option<(String, String)> {
    parse(text, "Error", |root| {
        // STS has another element around it.
        let root = descendant(root, "Error").unwrap_or(root);
        Some((child(root, "Code")?.to_owned(), child(root, "Message").unwrap_or_default().to_owned()))
    })
}

/// The request that joins the parts with these tags.
pub(super) fn list_of_parts(tags: &[String]) -> String {
    let part = |(tag, number): (&String, usize)| {
        let tag = tag.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        format!("<Part><ETag>{tag}</ETag><PartNumber>{number}</PartNumber></Part>")
    };
    let parts: String = tags.iter().zip(1..).map(part).collect();
    format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>")
}
