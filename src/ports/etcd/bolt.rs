//! The file format of bbolt, the database of etcd.
//!
//! A file consists of pages. The first two contain the metadata, of which the newer one counts, and the third
//! one lists free pages. All others belong to buckets: B+ trees from keys to values. The root is a bucket,
//! too, and its values are the other buckets.
//!
//! The file is written from its beginning to its end, although the first page contains the position of the
//! root, and the size of the file. So the caller first determines the [`Tree`] of each bucket from the sizes
//! of its entries, and then writes the entries node by node.

use std::iter;

/// The size of a page, in bytes.
const PAGE_BYTES: usize = 4 << 10;

/// The size of the head of a page, and of an element in a page, in bytes.
const HEAD_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;

/// The size of the longest key, in bytes.
const KEY_BYTES_MAX: usize = 17;

/// The number of children of an inner node.
const CHILDREN_MAX: usize = (PAGE_BYTES - HEAD_BYTES) / (ELEMENT_BYTES + KEY_BYTES_MAX);

/// The page of the free pages, and that of the bucket of all buckets.
const FREE_LIST_PAGE: u64 = 2;
const ROOT_PAGE: u64 = 3;

/// The page at which the first bucket begins.
pub(super) const FIRST_PAGE: u64 = ROOT_PAGE + 1;

// The kinds of pages.
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;
const FREE_LIST: u16 = 16;

/// What a key stands for.
pub(super) enum Content {
    Value(Vec<u8>),
    /// The root of a bucket.
    Bucket(u64),
    /// A node with this key and greater ones.
    Child(u64),
}

/// Where the nodes of a bucket are in the file: first the leaves, then the inner nodes, and the root at the
/// end.
#[derive(Debug)]
pub(super) struct Tree {
    /// The first entry and the first page of each leaf. The last element stands for the end of the leaves.
    leaves: Vec<(usize, u64)>,
}

impl Tree {
    /// A bucket that begins at a page. `sizes`: the sizes of the keys with their values, in bytes.
    pub(super) fn new(mut page: u64, sizes: impl Iterator<Item = usize>) -> Tree {
        let (mut leaves, mut bytes, mut count) = (vec![(0, page)], HEAD_BYTES, 0);
        for size in sizes {
            if bytes > HEAD_BYTES && bytes + ELEMENT_BYTES + size > PAGE_BYTES {
                page += pages(bytes);
                leaves.push((count, page));
                bytes = HEAD_BYTES;
            }
            bytes += ELEMENT_BYTES + size;
            count += 1;
        }
        leaves.push((count, page + pages(bytes)));
        Tree { leaves }
    }

    /// For each level, beginning with the leaves: the number of nodes, and the page after the last one.
    fn levels(&self) -> impl Iterator<Item = (usize, u64)> {
        let leaves = (self.leaves.len() - 1, self.leaves.last().expect("the end").1);
        iter::successors(Some(leaves), |(count, end)| {
            let parents = count.div_ceil(CHILDREN_MAX);
            (*count > 1).then_some((parents, end + parents as u64))
        })
    }

    /// The page after the last one of the bucket.
    pub(super) fn end(&self) -> u64 {
        self.levels().last().expect("there is a leaf").1
    }

    /// The page of the root.
    pub(super) fn root(&self) -> u64 {
        if self.leaves.len() == 2 { self.leaves[0].1 } else { self.end() - 1 }
    }

    /// Encodes the tree node with this number, in the order of the file. `None` after the last node. `entry`
    /// returns the entry at an index of the bucket; it must have the size that the tree was created with.
    pub(super) fn node(
        &self,
        mut number: usize,
        mut entry: impl FnMut(usize) -> (Vec<u8>, Content),
    ) -> Option<Vec<u8>> {
        if let [(first, page), (end, _), ..] = self.leaves[number.min(self.leaves.len())..] {
            return Some(self::page(page, LEAF, (first..end).map(entry).collect()));
        }
        number -= self.leaves.len() - 1;
        // The number of leaves below each child.
        let mut width = 1;
        for ((children, children_end), (count, end)) in self.levels().zip(self.levels().skip(1)) {
            if number < count {
                let wanted = number * CHILDREN_MAX..children.min((number + 1) * CHILDREN_MAX);
                let child = |index: usize| {
                    let (first, leaf) = self.leaves[index * width];
                    let page = if width == 1 { leaf } else { children_end - (children - index) as u64 };
                    (entry(first).0, Content::Child(page))
                };
                return Some(page(end - (count - number) as u64, BRANCH, wanted.map(child).collect()));
            }
            number -= count;
            width *= CHILDREN_MAX;
        }
        None
    }
}

/// The number of pages for this many bytes.
fn pages(bytes: usize) -> u64 {
    bytes.div_ceil(PAGE_BYTES) as u64
}

/// The beginning of a file with these buckets, which must be in the order of their names. Their nodes follow.
pub(super) fn head(buckets: &[(&'static str, Tree)]) -> Vec<u8> {
    let mut output = Vec::new();
    let end = buckets.last().map_or(FIRST_PAGE, |(_, tree)| tree.end());
    for number in [0, 1] {
        let mut metadata_page = page(number, META, Vec::new());
        let mut meta = Vec::with_capacity(64);
        // The format, its version, and the size of a page.
        let page_bytes = u32::try_from(PAGE_BYTES).expect("it is small");
        [0xed0c_daed, 2, page_bytes, 0].iter().for_each(|number| meta.extend(number.to_le_bytes()));
        // The root and its sequence, the free list, the end of the file, and the transaction.
        [ROOT_PAGE, 0, FREE_LIST_PAGE, end, number]
            .iter()
            .for_each(|number| meta.extend(number.to_le_bytes()));
        meta.extend(fnv1a(&meta).to_le_bytes());
        metadata_page[HEAD_BYTES..][..meta.len()].copy_from_slice(&meta);
        output.append(&mut metadata_page);
    }
    output.append(&mut page(FREE_LIST_PAGE, FREE_LIST, Vec::new()));
    let element = |(name, tree): &(&str, Tree)| (name.as_bytes().to_vec(), Content::Bucket(tree.root()));
    output.append(&mut page(ROOT_PAGE, LEAF, buckets.iter().map(element).collect()));
    output
}

/// The size of a file up to this page, in bytes.
pub(super) fn size(end: u64) -> u64 {
    end * PAGE_BYTES as u64
}

/// Encodes the page with this number and kind, such as `LEAF`. If its elements do not fit, it extends over
/// the following pages (overflow pages in bbolt).
fn page(number: u64, kind: u16, elements: Vec<(Vec<u8>, Content)>) -> Vec<u8> {
    let (mut heads, mut data) = (Vec::new(), Vec::new());
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("keys and values are shorter");
    let count = elements.len();
    for (index, (key, content)) in elements.into_iter().enumerate() {
        // The distance from this element to its key.
        let distance =
            u32::try_from((count - index) * ELEMENT_BYTES + data.len()).expect("pages are shorter");
        data.extend_from_slice(&key);
        let (flags, value_length) = match content {
            Content::Child(page) => {
                heads.extend_from_slice([distance, length(&key)].map(u32::to_le_bytes).as_flattened());
                heads.extend_from_slice(&page.to_le_bytes());
                continue;
            }
            Content::Value(value) => {
                data.extend_from_slice(&value);
                (0, length(&value))
            }
            Content::Bucket(root) => {
                data.extend_from_slice([root, 0].map(u64::to_le_bytes).as_flattened());
                (1, 16)
            }
        };
        let numbers = [flags, distance, length(&key), value_length];
        heads.extend_from_slice(numbers.map(u32::to_le_bytes).as_flattened());
    }
    let pages = pages(HEAD_BYTES + heads.len() + data.len());
    let length = usize::try_from(pages).expect("pages are in memory") * PAGE_BYTES;
    let mut output = Vec::with_capacity(length);
    output.extend_from_slice(&number.to_le_bytes());
    output.extend_from_slice(&kind.to_le_bytes());
    output.extend_from_slice(&u16::try_from(count).expect("a page has few elements").to_le_bytes());
    output.extend_from_slice(&u32::try_from(pages - 1).expect("pages are in memory").to_le_bytes());
    output.extend_from_slice(&heads);
    output.extend_from_slice(&data);
    output.resize(length, 0);
    output
}

/// The checksum of the metadata.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    fn number<const BYTES: usize>(bytes: &[u8], at: usize) -> u64 {
        let mut number = [0; 8];
        number[..BYTES].copy_from_slice(&bytes[at..][..BYTES]);
        u64::from_le_bytes(number)
    }

    /// Keys with their values.
    type Entries = Vec<(Vec<u8>, Vec<u8>)>;

    /// Reads the entries below a page, like bbolt. `visited` gets all pages.
    fn read(file: &[u8], page: u64, visited: &mut Vec<u64>) -> Entries {
        let bytes = &file[usize::try_from(size(page)).expect("small")..];
        let (kind, count) = (number::<2>(bytes, 8), number::<2>(bytes, 10));
        assert_eq!(number::<8>(bytes, 0), page);
        visited.extend(page..=page + number::<4>(bytes, 12));
        let mut entries = Vec::new();
        for index in 0..usize::try_from(count).expect("small") {
            let start = HEAD_BYTES + index * ELEMENT_BYTES;
            let numbers =
                [0, 4, 8, 12].map(|at| usize::try_from(number::<4>(bytes, start + at)).expect("small"));
            if kind == u64::from(BRANCH) {
                let below = read(file, number::<8>(bytes, start + 8), visited);
                assert_eq!(below[0].0, bytes[start + numbers[0]..][..numbers[1]], "the first key of a child");
                entries.extend(below);
            } else {
                assert_eq!(kind, u64::from(LEAF));
                let (key, value) =
                    bytes[start + numbers[1]..][..numbers[2] + numbers[3]].split_at(numbers[2]);
                entries.push((key.to_vec(), value.to_vec()));
            }
        }
        assert!(entries.is_sorted(), "keys are in order");
        entries
    }

    /// All buckets of a file with their entries. Checks that every page is used once.
    pub(crate) fn buckets(file: &[u8]) -> Vec<(String, Entries)> {
        let meta = &file[PAGE_BYTES + HEAD_BYTES..][..64];
        assert_eq!(
            (number::<8>(meta, 56), size(number::<8>(meta, 40))),
            (fnv1a(&meta[..56]), file.len() as u64)
        );
        let mut visited = vec![0, 1, number::<8>(meta, 32)];
        let roots = read(file, number::<8>(meta, 16), &mut visited);
        let found = roots.into_iter().map(|(name, root)| {
            let entries = read(file, number::<8>(&root, 0), &mut visited);
            (String::from_utf8(name).expect("a name"), entries)
        });
        let found = found.collect();
        visited.sort_unstable();
        assert_eq!(visited, (0..number::<8>(meta, 40)).collect::<Vec<_>>());
        found
    }

    /// Writes a file with two buckets, whose values have these sizes.
    fn file(sizes: &[usize]) -> Vec<u8> {
        let key = |index: usize| format!("{index:017}").into_bytes();
        let first = Tree::new(FIRST_PAGE, sizes.iter().map(|size| 17 + size));
        let second = Tree::new(first.end(), iter::empty());
        let buckets = [("a", first), ("b", second)];
        let mut output = head(&buckets);
        for (_, tree) in &buckets {
            let entry = |index| (key(index), Content::Value(vec![1; sizes[index]]));
            (0..).map_while(|number| tree.node(number, entry)).for_each(|node| output.extend(node));
        }
        output
    }

    #[test]
    fn all_entries_can_be_read_whatever_their_size_and_number() {
        for sizes in [
            vec![],
            vec![0],
            vec![100_000],
            vec![10; 5_000],
            vec![1_990; 500],
            vec![5_000; CHILDREN_MAX + 1],
            vec![3_000; CHILDREN_MAX * CHILDREN_MAX + 5],
            (0..400).map(|index| index * 37 % 9_000).collect(),
        ] {
            let found = buckets(&file(&sizes));
            assert_eq!((found.len(), found[1].1.len()), (2, 0));
            assert_eq!(found[0].1.iter().map(|(_, value)| value.len()).collect::<Vec<_>>(), sizes);
        }
    }
}
