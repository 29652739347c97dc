//! Changes a medium hash or set. The order and the digest are those that a large one would have.

use super::content::Kind;
use super::large_map::{LargeMap, STAYS_SORTED_MIN, digest_of_place, tag_of_name};
use super::medium::{Medium, MediumItem};
use crate::keys::key::Key;

fn tag_of(item: MediumItem<'_>) -> u16 {
    tag_of_name(&item.name())
}

/// The medium form of a map whose elements fit.
pub(super) fn of_large(large: &LargeMap) -> Medium {
    let mut medium = Medium::new(large.content(), large.digest, large.range(0..large.tree.len()));
    medium.is_sorted = large.is_sorted();
    medium
}

/// Like [`LargeMap::insert`]. `None` if the elements would not fit any more; then they are not changed.
pub(super) fn insert(medium: &mut Medium, name: &[u8], value: &[u8], appends: bool) -> Option<bool> {
    let content = medium.content().with(name, value);
    if let Some((at, old)) = medium.find(name) {
        let content = Some(content.without(name, old.value)).filter(|content| content.fits_medium())?;
        if old.value != value {
            medium.replace(at, name, value, content);
        }
        return Some(false);
    }
    content.fits_medium().then_some(())?;
    let stays_sorted = medium.len() >= STAYS_SORTED_MIN
        && content.small_bytes().is_none()
        && (medium.is_sorted || medium.items_from(0).map(tag_of).is_sorted());
    if appends && !stays_sorted {
        let last = medium.len().checked_sub(1).and_then(|last| medium.get(last));
        medium.digest =
            medium.digest.wrapping_add(digest_of_place(last.map(tag_of), tag_of_name(name), None));
        medium.is_sorted = false;
        medium.insert(medium.len(), name, value);
    } else {
        sort(medium);
        let wanted = (Key::hash_of(name), name);
        let at = medium.partition_point(|item| (Key::hash_of(&item.name()), &*item.name()) < wanted);
        medium.insert(at, name, value);
    }
    Some(true)
}

/// Gives the elements the order of their hashes.
fn sort(medium: &mut Medium) {
    if !medium.is_sorted {
        let mut elements: Vec<_> = medium.items_from(0).map(|item| (item.name(), item.value)).collect();
        elements.sort_by_cached_key(|(name, _)| (Key::hash_of(name), *name));
        let large = LargeMap::of_elements(Kind::Map, elements.into_iter()).expect("the names are different");
        let delay = medium.delay;
        *medium = of_large(&large);
        medium.delay = delay;
    }
}

/// Removes a name. `None` if it does not exist.
pub(super) fn remove(medium: &mut Medium, name: &[u8]) -> Option<()> {
    let (at, _) = medium.find(name)?;
    if !medium.is_sorted {
        let mut items = medium.items_from(at.saturating_sub(1));
        let previous = if at > 0 { items.next().map(tag_of) } else { None };
        let place = digest_of_place(previous, tag_of_name(name), items.nth(1).map(tag_of));
        medium.digest = medium.digest.wrapping_sub(place);
    }
    medium.remove(at..at + 1);
    Some(())
}
