//! Searches a tree by key.

use std::cmp::Ordering;

use smallvec::SmallVec;

use super::{CHILDREN_MAX, Child, Element, Node, Packed, Path, Place, Tree, prefix};

impl Tree {
    /// The place of a key with its element; or the place at which it would be inserted.
    pub(in crate::object) fn find(&self, key: &[u8]) -> (Place, Option<Element<'_>>) {
        self.descend(key, 0)
    }

    /// Like [`Tree::find`], but the place is only good for a change: it does not have the position in the
    /// tree. So neither the search nor the change counts the elements before it.
    pub(in crate::object) fn seek(&self, key: &[u8]) -> (Place, Option<Element<'_>>) {
        self.descend(key, Path::LEVELS_MAX)
    }

    /// The element with this key.
    pub(in crate::object) fn element_with(&self, key: &[u8]) -> Option<Element<'_>> {
        self.descend(key, Path::LEVELS_MAX).1
    }

    /// Like [`Tree::find`], but the path of the place leads through up to `levels` branches.
    #[inline(always)]
    pub(super) fn descend(&self, key: &[u8], levels: usize) -> (Place, Option<Element<'_>>) {
        let wanted = prefix(key);
        let mut node = &self.root;
        let mut path = Path::ROOT;
        let mut level = 0;
        let mut before = 0;
        loop {
            let children = match node {
                Node::Branch(children) => children,
                Node::Leaf(packed) => {
                    let (at, offset, found) = find_key_in_leaf(packed, key, wanted);
                    return (Place { path, at: before + at, offset: Some(offset) }, found);
                }
            };

            let next = child_of(children, key, wanted);
            if level < levels {
                path.push(level, next);
            } else {
                before += children[..next].iter().map(|child| child.len).sum::<usize>();
            }
            node = &children[next].node;
            level += 1;
        }
    }

    /// Like [`Tree::find`], but `order` compares an element with the wanted one if the first eight bytes of
    /// their keys are equal. It is only called a logarithmic number of times.
    pub(in crate::object) fn find_by(
        &self,
        key: &[u8],
        order: impl Fn(Element<'_>) -> Ordering,
    ) -> (Place, Option<Element<'_>>) {
        let (mut node, mut before, wanted) = (&self.root, 0, prefix(key));
        loop {
            let children = match node {
                Node::Branch(children) => children,
                Node::Leaf(packed) => {
                    let (at, offset, found) = find_in_leaf(packed, wanted, order);
                    return (Place { path: Path::ROOT, at: before + at, offset }, found);
                }
            };
            let not_higher = children.partition_point(|child| {
                let first = || child.node.first_element().map_or(Ordering::Less, &order);
                child.prefix.cmp(&wanted).then_with(first).is_le()
            });
            let next = not_higher.saturating_sub(1);
            before += children[..next].iter().map(|child| child.len).sum::<usize>();
            node = &children[next].node;
        }
    }
}

impl Node {
    fn first_element(&self) -> Option<Element<'_>> {
        match self {
            Node::Leaf(packed) => packed.elements().next(),
            Node::Branch(children) => children[0].node.first_element(),
        }
    }
}

/// The last child whose first key is not higher than `key`, or the first child.
#[inline(always)]
fn child_of(children: &[Child], key: &[u8], prefix: u64) -> usize {
    let last = last_not_higher(children, prefix);
    if children[last].prefix == prefix { child_among_equal(&children[..=last], key, prefix) } else { last }
}

/// The last child whose prefix is not higher than this one, or the first child.
///
/// A binary search would wait for five cache lines, one after the other. This one takes two rounds, in each
/// of which the reads do not depend on each other.
#[inline(always)]
fn last_not_higher(children: &[Child], prefix: u64) -> usize {
    const GROUP: usize = 6;
    const _: () = assert!(CHILDREN_MAX <= GROUP * GROUP);

    let Some(last) = children.len().checked_sub(1) else { return 0 };
    let is_not_higher = |index: usize| usize::from(children[index.min(last)].prefix <= prefix);
    let group = GROUP * (1..GROUP).map(|number| is_not_higher(GROUP * number)).sum::<usize>();
    let in_group = (1..GROUP).map(|number| is_not_higher(group + number)).sum::<usize>();
    last.min(group + in_group)
}

/// Like [`child_of`], if the last children have the prefix of the key. Only their whole keys are read.
#[inline(never)]
fn child_among_equal(children: &[Child], key: &[u8], prefix: u64) -> usize {
    let below = children.partition_point(|child| child.prefix < prefix);
    let not_higher = children[below..].partition_point(|child| child.node.first_key() <= key);
    (below + not_higher).saturating_sub(1)
}

/// The position and the offset of a key in a leaf, and its element if it exists. `wanted` is its prefix.
#[inline(always)]
fn find_key_in_leaf<'a>(leaf: &'a Packed, key: &[u8], wanted: u64) -> (usize, usize, Option<Element<'a>>) {
    leaf.prefetch();
    let (mut at, mut offset) = leaf.elements().skip_lower(wanted);

    for element in leaf.elements().from(offset) {
        // Comparing the prefixes first saves most calls of `memcmp`.
        match prefix(element.key).cmp(&wanted).then_with(|| element.key.cmp(key)) {
            Ordering::Less => {}
            order => return (at, offset, order.is_eq().then_some(element)),
        }
        at += 1;
        offset += element.packed_bytes();
    }
    (at, offset, None)
}

/// The position of the wanted element in a leaf, its offset if that is known, and the element if it exists.
fn find_in_leaf(
    leaf: &Packed,
    wanted: u64,
    order: impl Fn(Element<'_>) -> Ordering,
) -> (usize, Option<usize>, Option<Element<'_>>) {
    let (mut lower, mut offset, mut similar) = (0, 0, SmallVec::<[(usize, Element<'_>); 8]>::new());
    for element in leaf.elements() {
        match prefix(element.key).cmp(&wanted) {
            Ordering::Less => lower += 1,
            Ordering::Equal => similar.push((offset, element)),
            Ordering::Greater => break,
        }
        offset += element.packed_bytes();
    }
    match similar.binary_search_by(|(_, element)| order(*element)) {
        Ok(at) => (lower + at, Some(similar[at].0), Some(similar[at].1)),
        Err(at) => (lower + at, None, None),
    }
}

#[cfg(test)]
mod tests {
    use quorate_base::prng::Prng;

    use super::super::tests::{check, random_bytes};
    use super::*;

    /// The number of elements below each node, parents first.
    fn shape(node: &Node) -> Vec<usize> {
        let Node::Branch(children) = node else { return Vec::new() };
        children.iter().flat_map(|child| [vec![child.len], shape(&child.node)].concat()).collect()
    }

    #[test]
    fn the_search_in_two_rounds_finds_the_same_child_as_a_binary_search() {
        for len in 1..=CHILDREN_MAX as u64 {
            // Two neighbours have the same prefix, and there is a gap before the next one.
            let child = |index: u64| Child { prefix: 1 + index / 2 * 2, ..Child::new(Node::default()) };
            let children: Vec<Child> = (0..len).map(child).collect();

            for prefix in (0..len + 3).chain([u64::MAX]) {
                let expected = children.partition_point(|child| child.prefix <= prefix).saturating_sub(1);
                assert_eq!(last_not_higher(&children, prefix), expected, "{prefix} among {len}");
            }
        }
    }

    /// Keys in ascending or descending order, or random ones that are often short or have the same prefix.
    fn key_for(seed: u64, step: u64, prng: &mut Prng) -> Vec<u8> {
        match seed % 4 {
            0 => step.to_be_bytes().into(),
            1 => (!step).to_be_bytes().into(),
            2 => prng.next_u64().to_be_bytes()[..prng.place(9)].into(),
            _ => [&b"aaaaaaaa"[..prng.place(9)], &random_bytes(prng)].concat(),
        }
    }

    #[test]
    fn a_change_at_the_end_of_a_path_is_like_a_change_at_the_position() {
        for seed in 0..8 {
            let mut tree = Tree::default();
            let mut by_position = Tree::default();
            let mut expected = Vec::<(Vec<u8>, Vec<u8>)>::new();
            let mut prng = Prng::new(seed);
            let mut old = (tree.clone(), expected.clone());

            // The tree grows first and shrinks later. With long values, it gets three levels of branches.
            for step in 0..16_000 {
                let is_growing = step < 8_000;
                let is_known = !expected.is_empty() && (!is_growing || prng.chance(100));
                let key = match is_known {
                    true => expected[prng.place(expected.len())].0.clone(),
                    false => key_for(seed, step, &mut prng),
                };
                let value = vec![b'v'; prng.place(if seed < 4 { 20 } else { 700 })];
                let new = Element { key: &key, value: &value };

                // Paths end above the leaves if a tree has more levels than they can hold.
                let (place, found) = tree.descend(&key, prng.place(5));
                let position = expected.binary_search_by(|(other, _)| other.cmp(&key));
                assert_eq!(found.map(|element| element.value), position.ok().map(|at| &*expected[at].1));
                match position {
                    Ok(at) if prng.chance(if is_growing { 500 } else { 950 }) => {
                        tree.remove(place);
                        by_position.remove(at);
                        expected.remove(at);
                    }
                    Ok(at) => {
                        tree.replace(place, new);
                        by_position.replace(at, new);
                        expected[at].1 = value;
                    }
                    Err(at) => {
                        tree.insert(place, new);
                        by_position.insert(at, new);
                        expected.insert(at, (key, value));
                    }
                }

                if step % 1_000 == 999 {
                    assert_eq!(shape(&tree.root), shape(&by_position.root), "seed {seed}");
                    check(&tree, &expected);
                    check(&old.0, &old.1);
                    old = (tree.clone(), expected.clone());
                }
            }
        }
    }

    #[test]
    fn branches_stay_full_if_keys_are_added_in_order() {
        for order in [|number: u64| number, |number: u64| !number] {
            // Each element fills a leaf.
            let mut tree = Tree::default();
            let value = [0; 3_000];
            for number in 0..4 * CHILDREN_MAX as u64 {
                let key = order(number).to_be_bytes();
                tree.insert(tree.seek(&key).0, Element { key: &key, value: &value });
            }

            let Node::Branch(children) = &tree.root else { panic!("the tree has many leaves") };
            assert_eq!(children.iter().map(|child| child.len).collect::<Vec<_>>(), [CHILDREN_MAX; 4]);
        }
    }
}
