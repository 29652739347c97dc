//! The classes of keyspace notifications that are published: the setting `notify-keyspace-events`.
//!
//! The setting is part of the replicated state, because every node publishes the same events.

use std::fmt;

/// A set of classes, and whether messages are published for keys, for events, or for fields.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct EventClasses(u32);

/// The letters in the order in which Redis returns them.
const LETTERS: [(EventClasses, u8); 20] = [
    (EventClasses::GENERIC, b'g'),
    (EventClasses::STRING, b'$'),
    (EventClasses::LIST, b'l'),
    (EventClasses::SET, b's'),
    (EventClasses::HASH, b'h'),
    (EventClasses::SORTED_SET, b'z'),
    (EventClasses::EXPIRED, b'x'),
    (EventClasses::EVICTED, b'e'),
    (EventClasses::STREAM, b't'),
    (EventClasses::MODULE, b'd'),
    (EventClasses::ARRAY, b'a'),
    (EventClasses::NEW, b'n'),
    (EventClasses::OVERWRITTEN, b'o'),
    (EventClasses::TYPE_CHANGED, b'c'),
    (EventClasses::BY_KEY, b'K'),
    (EventClasses::BY_EVENT, b'E'),
    (EventClasses::FIELDS_BY_KEY, b'S'),
    (EventClasses::FIELDS_BY_EVENT, b'T'),
    (EventClasses::BY_FIELD, b'I'),
    (EventClasses::FIELDS_BY_EVENT_AND_KEY, b'V'),
];

impl EventClasses {
    /// Commands for all types.
    pub const GENERIC: EventClasses = EventClasses(1);
    /// Commands for strings.
    pub const STRING: EventClasses = EventClasses(1 << 1);
    /// Commands for lists.
    pub const LIST: EventClasses = EventClasses(1 << 2);
    /// Commands for sets.
    pub const SET: EventClasses = EventClasses(1 << 3);
    /// Commands for hashes.
    pub const HASH: EventClasses = EventClasses(1 << 4);
    /// Commands for sorted sets.
    pub const SORTED_SET: EventClasses = EventClasses(1 << 5);
    /// Keys that expire.
    pub const EXPIRED: EventClasses = EventClasses(1 << 6);
    /// Keys that are deleted because memory is short.
    pub const EVICTED: EventClasses = EventClasses(1 << 7);
    /// Commands for streams.
    pub const STREAM: EventClasses = EventClasses(1 << 8);
    /// Commands for JSON documents, which belong to a module in Redis.
    pub const MODULE: EventClasses = EventClasses(1 << 9);
    /// Keys that are created. Not part of `A`.
    pub const NEW: EventClasses = EventClasses(1 << 10);
    /// Publish in the channel of the key.
    pub const BY_KEY: EventClasses = EventClasses(1 << 11);
    /// Publish in the channel of the event.
    pub const BY_EVENT: EventClasses = EventClasses(1 << 12);
    /// Commands for arrays, which this store does not have. `A` includes it.
    const ARRAY: EventClasses = EventClasses(1 << 13);
    /// Keys whose whole value is replaced. Not part of `A`.
    pub const OVERWRITTEN: EventClasses = EventClasses(1 << 14);
    /// Keys whose value is replaced by one of another type. Not part of `A`.
    pub const TYPE_CHANGED: EventClasses = EventClasses(1 << 15);
    /// Publish the fields in the channel of the key.
    pub const FIELDS_BY_KEY: EventClasses = EventClasses(1 << 16);
    /// Publish the fields in the channel of the event.
    pub const FIELDS_BY_EVENT: EventClasses = EventClasses(1 << 17);
    /// Publish in the channel of each field.
    pub const BY_FIELD: EventClasses = EventClasses(1 << 18);
    /// Publish the fields in the channel of the event and the key.
    pub const FIELDS_BY_EVENT_AND_KEY: EventClasses = EventClasses(1 << 19);

    /// The four kinds of channels for fields.
    const FIELD_CHANNELS: EventClasses = EventClasses(0b1111 << 16);

    /// The classes that `A` stands for, except for arrays.
    const ALL: EventClasses = EventClasses((1 << 10) - 1);

    /// Parses the value of the setting. `None` if it contains an unknown letter.
    pub fn parse(text: &[u8]) -> Option<EventClasses> {
        let mut classes = EventClasses::default();
        for letter in text {
            let class = match letter {
                b'A' => EventClasses::ALL,
                letter => LETTERS.iter().find(|(_, known)| known == letter)?.0,
            };
            classes.0 |= class.0;
        }
        if classes.has(EventClasses::ALL) {
            classes.0 &= !EventClasses::ARRAY.0;
        }
        Some(classes)
    }

    /// Whether a value of the setting has only letters that releases before cluster version 7 know.
    pub(crate) fn are_of_redis_7(text: &str) -> bool {
        text.chars().all(|letter| "Ag$lshzxeKEtdn".contains(letter))
    }

    /// Whether messages with the names of fields are published.
    #[inline]
    pub fn names_fields(self) -> bool {
        self.0 & EventClasses::FIELD_CHANNELS.0 != 0
    }

    /// Whether it includes all of `other`.
    pub fn has(self, other: EventClasses) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether any event is published. This needs at least one class of events, and one kind of channels.
    pub fn is_enabled(self) -> bool {
        let channels = EventClasses::BY_KEY.0 | EventClasses::BY_EVENT.0 | EventClasses::FIELD_CHANNELS.0;
        self.0 & channels != 0 && self.0 & !channels != 0
    }
}

/// The value of the setting, in the form of Redis.
impl fmt::Display for EventClasses {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_all = self.has(EventClasses::ALL);
        if has_all {
            formatter.write_str("A")?;
        }
        // `A` replaces the letters of all classes that it includes.
        let is_shown = |class: EventClasses| self.has(class) && !(has_all && EventClasses::ALL.has(class));
        let letters = LETTERS.iter().filter(|(class, _)| is_shown(*class));
        letters.map(|(_, letter)| char::from(*letter)).try_for_each(|letter| write!(formatter, "{letter}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classes_are_written_as_in_redis() {
        // The replies of Redis to CONFIG GET, except that Redis omits `n`, `o` and `c` after `A`.
        for (set, get) in [
            ("KEA", "AKE"),
            ("Kn", "nK"),
            ("g$lshzxetdnKE", "AnKE"),
            ("Kxe", "xeK"),
            ("Exz", "zxE"),
            ("AK", "AK"),
            ("VITSEKcona", "anocKESTIV"),
            ("aAo", "Ao"),
            ("", ""),
        ] {
            let classes = EventClasses::parse(set.as_bytes()).expect("valid");
            assert_eq!(classes.to_string(), get, "{set}");
        }
        assert_eq!(EventClasses::parse(b"KEq"), None);
        let enabled = ["KEA", "Kn", "A", "KE", ""].map(|text| EventClasses::parse(text.as_bytes()));
        assert_eq!(
            enabled.map(|classes| classes.is_some_and(EventClasses::is_enabled)),
            [true, true, false, false, false]
        );
    }
}
