//! The commands that all libraries replicate, and the state machine that checks them.

use crate::Result;

/// About the size of a SET with a key of 16 bytes and a value of 32.
const COMMAND_BYTES: usize = 64;

/// What follows the number of a command.
const FILLER: &[u8] = &[b'x'; COMMAND_BYTES - 8];

/// The command with this number. The first one has the number 0.
pub fn command(number: u64) -> [u8; COMMAND_BYTES] {
    let mut bytes = [0; COMMAND_BYTES];
    bytes[..8].copy_from_slice(&number.to_le_bytes());
    bytes[8..].copy_from_slice(FILLER);
    bytes
}

/// Counts the commands of one node, and adds up a hash of each.
///
/// The sum does not depend on the order, because concurrent clients have none. Each driver passes the log
/// index, which must grow by one with each command.
#[derive(Clone, Copy, Default, Debug)]
pub struct StateMachine {
    pub commands: u64,
    /// The log index of the last command.
    pub last_index: u64,
    checksum: u64,
}

impl StateMachine {
    pub fn apply(&mut self, index: u64, bytes: &[u8]) {
        assert!(self.commands == 0 || index == self.last_index + 1, "entry {index} is out of order");
        let (number, filler) = bytes.split_first_chunk().expect("a command begins with its number");
        assert!(filler == FILLER, "entry {index} is damaged");

        self.commands += 1;
        self.last_index = index;
        self.checksum = self.checksum.wrapping_add(hash(u64::from_le_bytes(*number)));
    }

    /// Fails unless the first `commands` commands were applied, each of them once.
    pub fn verify(&self, commands: u64) -> Result<()> {
        if self.commands != commands {
            return Err(format!("a node has applied {} of {commands} commands", self.commands).into());
        }
        if self.checksum != (0..commands).map(hash).fold(0, u64::wrapping_add) {
            return Err("a node has applied other commands than the proposed ones".into());
        }
        Ok(())
    }
}

/// Not linear, so that two wrong numbers do not cancel each other out in the sum.
fn hash(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ (product >> 29)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(numbers: &[u64]) -> StateMachine {
        let mut machine = StateMachine::default();
        for (index, number) in (2..).zip(numbers) {
            machine.apply(index, &command(*number));
        }
        machine
    }

    #[test]
    fn each_command_must_be_applied_once() {
        assert!(applied(&[0, 2, 1, 3]).verify(4).is_ok());
        assert!(applied(&[0, 1, 2]).verify(4).is_err());
        assert!(applied(&[0, 0, 3, 3]).verify(4).is_err());
    }

    #[test]
    #[should_panic(expected = "out of order")]
    fn a_skipped_entry_is_noticed() {
        applied(&[0]).apply(4, &command(1));
    }

    #[test]
    #[should_panic(expected = "damaged")]
    fn a_changed_byte_is_noticed() {
        let mut bytes = command(0);
        bytes[COMMAND_BYTES - 1] = 0;
        StateMachine::default().apply(1, &bytes);
    }
}
