//! Sorts few elements with little code.

/// Sorts elements by a key, and keeps the order of those with equal keys.
///
/// The functions of the standard library take 3 to 14 KB of code for each type of element, and are only
/// faster with many elements. This one is an insertion sort.
pub fn sort_few<T, K: Ord>(elements: &mut [T], key: impl Fn(&T) -> K) {
    for end in 1..elements.len() {
        let mut at = end;
        while at > 0 && key(&elements[at - 1]) > key(&elements[at]) {
            elements.swap(at - 1, at);
            at -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_sorted_and_equal_ones_keep_their_order() {
        let mut words = ["bb", "c", "aa", "", "a", "dd", "ccc"];
        sort_few(&mut words, |word| word.len());
        assert_eq!(words, ["", "c", "a", "bb", "aa", "dd", "ccc"]);
        sort_few(&mut words[..0], |word| word.len());
    }
}
