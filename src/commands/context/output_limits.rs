//! The setting `client-output-buffer-limit`: how much output may wait for one client.

use quorate_base::units::{ShortSuffix, parse_size};

/// The limits for a class of clients, in bytes; 0: there is none.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct OutputLimit {
    /// A client with this much output is disconnected.
    pub hard: u64,
    /// So is one that has this much for more than `soft_seconds`.
    pub soft: u64,
    /// See `soft`.
    pub soft_seconds: u64,
}

/// The limits for all classes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OutputLimits {
    /// For clients without subscriptions.
    pub normal: OutputLimit,
    /// Has no effect: SYNC only sends as much as its client reads.
    replica: OutputLimit,
    /// For subscribers. `None` until CONFIG SET replaces the setting `subscriber-bytes-max`.
    pub subscribers: Option<OutputLimit>,
}

impl Default for OutputLimits {
    fn default() -> OutputLimits {
        let replica = OutputLimit { hard: 256 << 20, soft: 64 << 20, soft_seconds: 60 };
        OutputLimits { normal: OutputLimit::default(), replica, subscribers: None }
    }
}

impl OutputLimits {
    /// These limits after CONFIG SET with this value, which names a class before each three numbers.
    ///
    /// # Errors
    ///
    /// The reason why the value is not valid, as in Redis.
    pub fn with(mut self, value: &str) -> Result<OutputLimits, &'static str> {
        let words: Vec<&str> = value.split_terminator(' ').collect();
        let (groups, []) = words.as_chunks::<4>() else {
            return Err("Wrong number of arguments in buffer limit configuration.");
        };
        for [class, hard, soft, seconds] in groups {
            let limit = match &*class.to_ascii_lowercase() {
                "normal" => &mut self.normal,
                "replica" | "slave" => &mut self.replica,
                "pubsub" => self.subscribers.get_or_insert_default(),
                _ => return Err("Invalid client class specified in buffer limit configuration."),
            };
            let size = |text| parse_size(text, ShortSuffix::Decimal);
            let (Some(hard), Some(soft), Ok(seconds)) = (size(hard), size(soft), seconds.parse::<u32>())
            else {
                return Err("Error in hard, soft or soft_seconds setting in buffer limit configuration.");
            };
            *limit = OutputLimit { hard, soft, soft_seconds: seconds.into() };
        }
        Ok(self)
    }

    /// The value for CONFIG GET, on a node with this setting `subscriber-bytes-max`.
    pub(crate) fn show(self, subscriber_bytes_max: usize) -> String {
        let configured = OutputLimit { hard: subscriber_bytes_max as u64, ..OutputLimit::default() };
        let classes = [
            ("normal", self.normal),
            ("slave", self.replica),
            ("pubsub", self.subscribers.unwrap_or(configured)),
        ];
        classes.map(|(class, it)| format!("{class} {} {} {}", it.hard, it.soft, it.soft_seconds)).join(" ")
    }
}
