//! Reads a file of bbolt, the database of etcd: B+ trees in pages. `src/ports/etcd/bolt.rs` writes such
//! files.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;

/// The number at offset [`HEAD_BYTES`] of every file.
const MAGIC: u64 = 0xed0c_daed;

/// The size of the head of a page, of an element in a page, and of the head of a bucket, in bytes.
const HEAD_BYTES: usize = 16;

/// The size of the metadata with the head of its page, in bytes.
const META_BYTES: usize = 80;

// The kinds of pages.
const BRANCH: u64 = 1;
const LEAF: u64 = 2;

/// Limit for the depth of a tree. Each level multiplies the number of keys.
const DEPTH_MAX: usize = 64;

/// Gets a key and its value.
pub(super) type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> io::Result<()>;

/// An open file.
pub(super) struct Bolt {
    file: File,
    page_bytes: u64,
    /// The first page of the bucket of all buckets.
    root: u64,
    /// How many more bytes may be read. This ends the walk if pages are referenced several times.
    budget: u64,
}

pub(super) fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

fn part(bytes: &[u8], offset: u64, length: u64) -> io::Result<&[u8]> {
    let found = || bytes.get(usize::try_from(offset).ok()?..)?.get(..usize::try_from(length).ok()?);
    found().ok_or_else(|| invalid("an element is outside of its page"))
}

/// A little-endian number with this length.
fn number(bytes: &[u8], offset: u64, length: u64) -> io::Result<u64> {
    Ok(part(bytes, offset, length)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

fn read_meta(file: &File, offset: u64) -> io::Result<[u8; META_BYTES]> {
    let mut meta = [0; META_BYTES];
    file.read_exact_at(&mut meta, offset)?;
    if number(&meta, 16, 4)? != MAGIC || number(&meta, 20, 4)? != 2 {
        return Err(invalid("its format is unknown"));
    }
    Ok(meta)
}

/// Whether a file begins like a database.
pub(super) fn is_database(file: &File) -> bool {
    read_meta(file, 0).is_ok()
}

impl Bolt {
    /// Reads the metadata. Of its two copies, that of the later transaction counts.
    pub(super) fn open(file: File) -> io::Result<Bolt> {
        let first = read_meta(&file, 0)?;
        let page_bytes = number(&first, 24, 4)?;
        let second = read_meta(&file, page_bytes)?;
        let meta = if number(&second, 64, 8)? > number(&first, 64, 8)? { second } else { first };
        // The bucket of all buckets is read once for each bucket.
        let budget = file.metadata()?.len().saturating_mul(4);
        Ok(Bolt { root: number(&meta, 32, 8)?, file, page_bytes, budget })
    }

    /// Visits the entries of a bucket in the order of their keys. Returns `false` if there is no such bucket.
    pub(super) fn visit(&mut self, bucket: &str, visitor: Visitor<'_>) -> io::Result<bool> {
        let (root, mut found) = (self.read_page(self.root)?, None);
        self.walk(&root, 0, &mut |name, value| {
            if name == bucket.as_bytes() {
                found = Some(value.to_vec());
            }
            Ok(())
        })?;
        let Some(found) = found else { return Ok(false) };
        let page = match number(&found, 0, 8)? {
            // A small bucket has its only page in its value.
            0 => found.get(HEAD_BYTES..).unwrap_or_default().to_vec(),
            page => self.read_page(page)?,
        };
        self.walk(&page, 0, visitor).map(|()| true)
    }

    /// Reads a page with the pages that it extends over.
    fn read_page(&mut self, page: u64) -> io::Result<Vec<u8>> {
        let (mut head, offset) = ([0; HEAD_BYTES], page.saturating_mul(self.page_bytes));
        self.file.read_exact_at(&mut head, offset)?;
        let length = (number(&head, 12, 4)? + 1) * self.page_bytes;
        let rest = self.budget.checked_sub(length).filter(|_| number(&head, 0, 8).is_ok_and(|id| id == page));
        self.budget = rest.ok_or_else(|| invalid("a page is not valid"))?;
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    fn walk(&mut self, page: &[u8], depth: usize, visitor: Visitor<'_>) -> io::Result<()> {
        let kind = number(page, 8, 2)?;
        if depth > DEPTH_MAX || !matches!(kind, BRANCH | LEAF) {
            return Err(invalid("a page is not part of a tree"));
        }
        for element in (1..=number(page, 10, 2)?).map(|index| index * HEAD_BYTES as u64) {
            if kind == BRANCH {
                let child = self.read_page(number(page, element + 8, 8)?)?;
                self.walk(&child, depth + 1, visitor)?;
                continue;
            }
            let (key, key_bytes) = (element + number(page, element + 4, 4)?, number(page, element + 8, 4)?);
            let value = part(page, key + key_bytes, number(page, element + 12, 4)?)?;
            visitor(part(page, key, key_bytes)?, value)?;
        }
        Ok(())
    }
}
