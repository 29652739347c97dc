//! The latest deleted keys of all databases, each with the revision that it had, for WATCH.
//!
//! The slots in `deleted` never forget a deletion, but soon cannot tell the keys apart. This table can, for
//! the latest 100,000 deleted keys and usually many more. A watched key has been missing all the time if one
//! of the two says so.
//!
//! The hash of a key selects a row. A full row forgets the key with the lowest revision, and from then on
//! says nothing about a WATCH before that revision. Keys that were last written before a WATCH therefore
//! never affect it, however many of them expire or are evicted.

use quorate_base::codec::DecodeError;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::keys::entry::Revision;
use crate::keys::key::KeyRef;
use crate::types::Database;

const ROWS: u16 = 2_048;

/// The most keys in a row. With 100,000 keys, one row in two billion needs more. All rows together then use
/// 2.3 MiB.
const MARKS_MAX: usize = 96;

/// A row grows by this number of keys at a time.
const MARKS_PER_GROWTH: usize = 8;

/// The number of rows in a block of a snapshot.
const ROWS_PER_BLOCK: usize = 64;

/// A deleted key, before its database is known.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deletion {
    hash: u64,
    revision: Revision,
}

/// The table. It is empty before cluster version 7.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RecentDeletions {
    /// Keys with revisions up to this one may have been deleted before the table existed.
    start: Revision,
    /// Empty until a key is deleted.
    rows: Vec<Row>,
    /// The sum of the digests of all marks and forgotten revisions.
    digest: u64,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Row {
    /// The highest revision of the keys that were removed from this row. No mark has a lower one.
    forgotten: Revision,
    marks: Vec<Mark>,
}

/// A deleted key. Without padding, it needs a quarter less memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(C, packed(4))]
struct Mark {
    /// Other bits of the hash than those that select the row.
    fingerprint: u32,
    revision: Revision,
}

impl Deletion {
    pub(crate) fn new(key: KeyRef<'_>, revision: Revision) -> Deletion {
        Deletion { hash: xxh3_64(key.as_bytes()), revision }
    }

    /// The number of the row, and the mark in it.
    fn locate(self, database: Database) -> (u16, Mark) {
        let [a, b, c, d, e, f, ..] = self.hash.to_le_bytes();
        let fingerprint = u32::from_le_bytes([a, b, c, d]) ^ u32::from(database.number());
        (u16::from_le_bytes([e, f]) % ROWS, Mark { fingerprint, revision: self.revision })
    }
}

impl RecentDeletions {
    /// A table that lacks the deletions of keys with revisions up to `start`.
    pub(crate) fn after(start: Revision) -> RecentDeletions {
        RecentDeletions { start, ..RecentDeletions::default() }
    }

    /// Records a deletion.
    pub(crate) fn add(&mut self, database: Database, deletion: Deletion) {
        let (number, new) = deletion.locate(database);
        self.rows.resize(ROWS.into(), Row::default());
        let Row { forgotten, marks } = &mut self.rows[usize::from(number)];
        if deletion.revision <= *forgotten {
            return;
        }
        let at = match marks.iter().position(|mark| { mark.fingerprint } == { new.fingerprint }) {
            Some(at) if { marks[at].revision } >= deletion.revision => return,
            Some(at) => at,
            None if marks.len() < MARKS_MAX => {
                if marks.len() == marks.capacity() {
                    marks.reserve_exact(MARKS_PER_GROWTH.min(MARKS_MAX - marks.len()));
                }
                marks.push(new);
                self.digest = self.digest.wrapping_add(new.digest(number));
                return;
            }
            None => {
                let revisions = marks.iter().map(|mark| mark.revision);
                let (lowest, at) = revisions.zip(0..).min().expect("the row is full");
                let before = std::mem::replace(forgotten, lowest.min(deletion.revision));
                let [old, new] = [before, *forgotten].map(|revision| digest(number, u64::MAX, revision));
                self.digest = self.digest.wrapping_sub(old).wrapping_add(new);
                if deletion.revision < lowest {
                    return;
                }
                at
            }
        };
        let old = std::mem::replace(&mut marks[at], new);
        self.digest = self.digest.wrapping_sub(old.digest(number)).wrapping_add(new.digest(number));
    }

    /// Whether this key has certainly not been deleted with a higher revision than `since`.
    pub(crate) fn lacks(&self, database: Database, key: KeyRef<'_>, since: Revision) -> bool {
        let (number, wanted) = Deletion::new(key, since).locate(database);
        let is_later =
            |mark: &Mark| ({ mark.fingerprint } == { wanted.fingerprint }) && { mark.revision } > since;
        let row = self.rows.get(usize::from(number));
        self.start <= since && row.is_none_or(|row| row.forgotten <= since && !row.marks.iter().any(is_later))
    }

    /// A digest of the table; 0 if it is empty.
    pub(crate) fn digest(&self) -> u64 {
        self.digest.wrapping_add(digest(ROWS, u64::MAX, self.start))
    }

    /// The blocks for a snapshot, each of which begins with `kind`. The format is in `snapshot`.
    pub(crate) fn encode(&self, kind: u8) -> Vec<Vec<u8>> {
        let head = [&[kind][..], &self.start.0.to_le_bytes()].concat();
        let used: Vec<_> = (0..ROWS).zip(&self.rows).filter(|(_, row)| !row.marks.is_empty()).collect();
        let encode = |rows: &[(u16, &Row)]| {
            let mut block = head.clone();
            rows.iter().for_each(|(number, row)| row.encode(*number, &mut block));
            block
        };
        if used.is_empty() && self.start > Revision(0) {
            return vec![encode(&[])];
        }
        used.chunks(ROWS_PER_BLOCK).map(encode).collect()
    }

    /// Adds a block of a snapshot, without its first byte. `latest` is the revision of the store.
    pub(crate) fn restore(&mut self, mut bytes: &[u8], latest: Revision) -> Result<(), DecodeError> {
        let revision = |bytes: &mut &[u8]| {
            let revision = Revision(u64::from_le_bytes(take(bytes)?));
            if revision <= latest { Ok(revision) } else { Err(DecodeError) }
        };
        self.start = revision(&mut bytes)?;
        while !bytes.is_empty() {
            let (number, [count]) = (u16::from_le_bytes(take(&mut bytes)?), take(&mut bytes)?);
            self.rows.resize(ROWS.into(), Row::default());
            let is_valid = |row: &&mut Row| row.marks.is_empty() && (1..=MARKS_MAX).contains(&count.into());
            let row = self.rows.get_mut(usize::from(number)).filter(is_valid).ok_or(DecodeError)?;
            *row = Row { forgotten: revision(&mut bytes)?, marks: Vec::with_capacity(count.into()) };
            self.digest = self.digest.wrapping_add(digest(number, u64::MAX, row.forgotten));
            for _ in 0..count {
                let fingerprint = u32::from_le_bytes(take(&mut bytes)?);
                let mark = Mark { fingerprint, revision: revision(&mut bytes)? };
                self.digest = self.digest.wrapping_add(mark.digest(number));
                row.marks.push(mark);
            }
        }
        Ok(())
    }
}

impl Row {
    fn encode(&self, number: u16, block: &mut Vec<u8>) {
        block.extend(number.to_le_bytes());
        block.push(u8::try_from(self.marks.len()).expect("a row is short"));
        block.extend(self.forgotten.0.to_le_bytes());
        for Mark { fingerprint, revision } in self.marks.iter().copied() {
            block.extend(fingerprint.to_le_bytes());
            block.extend(revision.0.to_le_bytes());
        }
    }
}

impl Mark {
    fn digest(self, row: u16) -> u64 {
        digest(row, self.fingerprint.into(), self.revision)
    }
}

/// A hash of the numbers; 0 for the revision 0.
fn digest(row: u16, subject: u64, revision: Revision) -> u64 {
    let numbers = [subject, revision.0].map(u64::to_le_bytes);
    if revision.0 == 0 { 0 } else { xxh3_64_with_seed(numbers.as_flattened(), row.into()) }
}

/// Removes the first bytes.
fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], DecodeError> {
    let (first, rest) = bytes.split_first_chunk().ok_or(DecodeError)?;
    *bytes = rest;
    Ok(*first)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate_base::prng::Prng;

    use super::*;
    use crate::Key;

    fn restored(table: &RecentDeletions) -> RecentDeletions {
        let mut copy = RecentDeletions::default();
        for block in table.encode(0) {
            copy.restore(&block[1..], Revision::LIMIT).expect("it was encoded here");
        }
        copy
    }

    #[test]
    fn a_full_row_forgets_the_oldest_keys_but_never_denies_a_deletion() {
        let (database, mut prng) = (Database::default(), Prng::new(1));
        let is_in_first_row = |key: &Key| Deletion::new(key.view(), Revision(0)).locate(database).0 == 0;
        let all = (0u32..).map(|number| Key::new(&number.to_le_bytes()));
        let keys: Vec<Key> = all.filter(is_in_first_row).take(MARKS_MAX + 20).collect();
        let (mut table, mut deleted) = (RecentDeletions::after(Revision(3)), BTreeMap::new());
        assert!(restored(&table) == table && !table.lacks(database, keys[0].view(), Revision(2)));
        for step in 4..1_000 {
            // Some keys were written long before they are deleted.
            let revision = Revision(if prng.chance(300) { 4 + prng.below(step - 3) } else { step });
            let key = &keys[prng.place(keys.len())];
            table.add(database, Deletion::new(key.view(), revision));
            let latest = deleted.entry(key).or_insert(revision);
            *latest = revision.max(*latest);
            let since = Revision(3 + prng.below(step - 2));
            let later = deleted.values().filter(|revision| **revision > since).count();
            for key in &keys {
                let is_missing = deleted.get(key).is_none_or(|revision| *revision <= since);
                let lacks = table.lacks(database, key.view(), since);
                assert!(lacks == is_missing || is_missing && later > MARKS_MAX, "step {step}");
            }
        }
        assert!(table.rows[0].forgotten > Revision(0) && table.rows[0].marks.capacity() == MARKS_MAX);
        assert_eq!(restored(&table), table);
        let block = &table.encode(0)[0][1..];
        assert_eq!(table.clone().restore(block, Revision::LIMIT), Err(DecodeError), "the row is repeated");
        assert_eq!(RecentDeletions::default().restore(block, Revision(500)), Err(DecodeError));
    }
}
