//! HyperLogLog: estimates how many different elements were added, with a standard error of 0.81 %. The value
//! of a key takes at most 12 KB.
//!
//! Each element is hashed. The lowest 14 bits of the hash choose a register. The other bits are read from
//! the lowest on, and the zeros before the first set bit are counted. The register stores the highest count
//! of all its elements, plus one.
//!
//! The method is from Flajolet et al., "HyperLogLog: the analysis of a near-optimal cardinality estimation
//! algorithm", 2007. The formula for the estimate is from Ertl, "New cardinality estimation algorithms for
//! HyperLogLog sketches", 2017.
//!
//! The value is a string in the format of Redis, so it can be imported. After a header of 16 bytes, the dense
//! encoding contains all registers with 6 bits each. The sparse encoding contains runs of equal registers,
//! which is shorter if there are few elements.

use std::collections::BTreeSet;

use std::ops::Range;

use quorate_store::{Bytes, Key, Keyspace, Rule, Value};

use crate::arguments::Arguments;
use crate::error::CommandError;
use crate::keyspace::events;
use crate::properties::ScriptWork;
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

/// The steps of a script to decode and encode the registers.
const REGISTER_STEPS: usize = 5_000;

pub(crate) const COMMANDS: &[Command] = commands! {
    "pfadd" -2 [WRITE DENYOOM FAST UNKNOWN_GROWTH VERSION_4 SHORT_REPLY] [HYPERLOGLOG]
        Keys::One(usage::RW_INSERT),
        "hyperloglog" "2.8.9" "O(N) with N elements"
        "Adds elements to a HyperLogLog. Returns whether its estimate may have changed."
        syntax "key [element ...]"
        => Run::Write(add),
        script_work: ScriptWork::Fixed(REGISTER_STEPS);
    "pfcount" -2 [READONLY VERSION_4] [HYPERLOGLOG] Keys::All(usage::RO_ACCESS),
        "hyperloglog" "2.8.9" "O(N) with N keys"
        "Estimates how many different elements were added to one or more HyperLogLogs."
        syntax "key [key ...]"
        => Run::Read(count),
        script_work: ScriptWork::PerArgument(REGISTER_STEPS);
    "pfmerge" -2 [WRITE DENYOOM COPIES_VALUES VERSION_4] [HYPERLOGLOG]
        Keys::DestinationAndAll(usage::RW_ACCESS_INSERT, usage::RO_ACCESS),
        "hyperloglog" "2.8.9" "O(N) with N keys"
        "Merges HyperLogLogs into the first one."
        syntax "destination [source ...]"
        => Run::Write(merge),
        script_work: ScriptWork::PerArgument(REGISTER_STEPS);
};

/// The number of bits of a hash that choose a register.
const INDEX_BITS: u32 = 14;

/// The number of registers.
const REGISTERS: usize = 1 << INDEX_BITS;

/// The number of the other bits of a hash, in which zeros are counted. The value of a register is at most one
/// higher than this number.
const HASH_BITS: usize = 64 - INDEX_BITS as usize;

/// The size of a register in the dense encoding, in bits.
const REGISTER_BITS: usize = 6;

/// The first four bytes of the header. After them come the encoding (0 or 1), three unused bytes, and the
/// last estimate. Quorate always marks the estimate as outdated, by the highest bit of its last byte.
const MAGIC: &[u8; 4] = b"HYLL";

/// The size of the header, in bytes.
const HEAD_BYTES: usize = 16;

/// The encodings, as numbers in the header.
const DENSE: u8 = 0;
const SPARSE: u8 = 1;

/// The size of all registers in the dense encoding, in bytes.
const DENSE_BYTES: usize = REGISTERS * REGISTER_BITS / 8;

/// Maximum size of the sparse encoding, in bytes, as in Redis. Beyond that, the dense encoding is used.
const SPARSE_BYTES_MAX: usize = 3000;

/// The longest run of zero registers that the sparse encoding stores in one byte. Longer ones take two bytes.
const SHORT_ZEROS_MAX: usize = 64;

/// The longest run of equal registers above zero that the sparse encoding stores in one byte. Longer runs are
/// divided.
const SHORT_RUN_MAX: usize = 4;

/// The highest value of a register that the sparse encoding can store.
const VALUE_MAX: u8 = 32;

/// The registers of a HyperLogLog, one byte for each.
#[derive(Clone, PartialEq, Eq)]
struct HyperLogLog(Vec<u8>);

impl HyperLogLog {
    fn new() -> HyperLogLog {
        HyperLogLog(vec![0; REGISTERS])
    }

    /// Decodes the value of a key. `None` if the key does not exist.
    fn load(store: &Keyspace, key: &Key) -> Result<Option<HyperLogLog>, CommandError> {
        let Some(bytes) = store.string(key)? else { return Ok(None) };
        let invalid = || CommandError("WRONGTYPE Key is not a valid HyperLogLog string value.".into());
        let (head, body) = bytes.split_at_checked(HEAD_BYTES).ok_or_else(invalid)?;
        let encoding = head[MAGIC.len()];
        if !head.starts_with(MAGIC) || encoding > SPARSE || encoding == DENSE && body.len() != DENSE_BYTES {
            return Err(invalid());
        }
        let decoded = if encoding == DENSE { Some(decode_dense(body)) } else { decode_sparse(body) };
        let corrupt = || CommandError("INVALIDOBJ Corrupted HLL object detected".into());
        Ok(Some(HyperLogLog(decoded.ok_or_else(corrupt)?)))
    }

    /// Encodes the registers as the value of a key.
    fn store(&self, store: &mut Keyspace, key: &Key) {
        let (encoding, body) = match encode_sparse(&self.0) {
            Some(body) => (SPARSE, body),
            None => (DENSE, encode_dense(&self.0)),
        };
        let mut bytes = MAGIC.to_vec();
        bytes.push(encoding);
        bytes.resize(HEAD_BYTES, 0);
        // Mark the estimate as outdated.
        bytes[HEAD_BYTES - 1] = 1 << 7;
        bytes.extend(body);
        let Some(parts) = changed_parts(store, key, &bytes) else {
            return events::update(store, key, bytes.into(), "pfadd");
        };
        let write = |value: &mut Bytes| value.write(0..bytes.len(), |old| old.copy_from_slice(&bytes));
        store.change_parts(key.clone(), &parts, write).expect("the key has a string");
        store.notify(key, "pfadd");
    }

    fn add(&mut self, element: &[u8]) {
        let hash = murmur_hash(element);
        let index = usize::try_from(hash % REGISTERS as u64).expect("below the number of registers");
        // An additional bit above the hash limits the number of zeros.
        let zeros = (hash >> INDEX_BITS | 1 << HASH_BITS).trailing_zeros();
        let register = &mut self.0[index];
        *register = (*register).max(u8::try_from(zeros + 1).expect("a hash has 64 bits"));
    }

    fn merge(&mut self, other: &HyperLogLog) {
        for (register, other) in self.0.iter_mut().zip(&other.0) {
            *register = (*register).max(*other);
        }
    }

    /// The estimated number of different elements, with the formula from Ertl's paper.
    fn estimate(&self) -> f64 {
        // 1 / (2 ln 2)
        const FACTOR: f64 = 0.721_347_520_444_481_7;
        // `counts[value]` is the number of registers with this value.
        let mut counts = [0.0; 1 << REGISTER_BITS];
        self.0.iter().for_each(|register| counts[usize::from(*register)] += 1.0);
        let registers = REGISTERS as f64;
        let start = registers * tau((registers - counts[HASH_BITS + 1]) / registers);
        let sum = counts[1..=HASH_BITS].iter().rev().fold(start, |sum, count| (sum + count) * 0.5);
        (FACTOR * registers * registers / (sum + registers * sigma(counts[0] / registers))).round()
    }
}

/// Where the string of a key differs from a new one of the same length. A snapshot or an undo then needs only
/// these parts.
fn changed_parts(store: &Keyspace, key: &Key, new: &[u8]) -> Option<Vec<Range<usize>>> {
    const PART_BYTES: usize = 32;
    let old = store.peek(key)?.string()?;
    let parts = (0..new.len()).step_by(PART_BYTES).map(|start| start..new.len().min(start + PART_BYTES));
    (old.len() == new.len() && store.version().has(Rule::UndoInPlace))
        .then(|| parts.filter(|part| old[part.clone()] != new[part.clone()]).collect())
}

/// The function sigma in Ertl's paper: a series, which is summed until the sum does not change any more.
fn sigma(mut x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut factor, mut sum) = (1.0, x);
    loop {
        x *= x;
        let next = sum + x * factor;
        if next == sum {
            return sum;
        }
        (sum, factor) = (next, factor + factor);
    }
}

/// The function tau in Ertl's paper, also a series.
fn tau(mut x: f64) -> f64 {
    if x == 0.0 || x == 1.0 {
        return 0.0;
    }
    let (mut factor, mut sum) = (1.0, 1.0 - x);
    loop {
        x = x.sqrt();
        factor *= 0.5;
        let next = sum - (1.0 - x) * (1.0 - x) * factor;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}

fn decode_dense(body: &[u8]) -> Vec<u8> {
    // Three bytes contain four registers.
    let registers = body.as_chunks().0.iter().flat_map(|&[first, second, third]| {
        let bits = u32::from_le_bytes([first, second, third, 0]);
        [0, 6, 12, 18].map(|shift| (bits >> shift).to_le_bytes()[0] & 63)
    });
    registers.collect()
}

fn encode_dense(registers: &[u8]) -> Vec<u8> {
    let bytes = registers.as_chunks::<4>().0.iter().flat_map(|registers| {
        let bits = registers.iter().rev().fold(0, |bits, register| bits << 6 | u32::from(*register));
        let [first, second, third, _] = bits.to_le_bytes();
        [first, second, third]
    });
    bytes.collect()
}

/// Decodes runs of equal registers. `None` if they do not contain exactly [`REGISTERS`] registers.
fn decode_sparse(body: &[u8]) -> Option<Vec<u8>> {
    let (mut registers, mut rest) = (Vec::with_capacity(REGISTERS), body.iter().copied());
    while let Some(byte) = rest.next() {
        let low = usize::from(byte & 63);
        let (value, length) = match byte >> 6 {
            // Up to 64 zeros.
            0 => (0, low + 1),
            // Up to 16,384 zeros. The next byte contains the lower bits of the length.
            1 => (0, (low << 8 | usize::from(rest.next()?)) + 1),
            // Up to four registers with a value from 1 to 32.
            _ => ((byte >> 2 & 31) + 1, (low & 3) + 1),
        };
        registers.resize(registers.len() + length, value);
        if registers.len() > REGISTERS {
            return None;
        }
    }
    (registers.len() == REGISTERS).then_some(registers)
}

/// Encodes runs of equal registers. `None` if this would take too many bytes, or a value is above
/// [`VALUE_MAX`].
fn encode_sparse(registers: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    for run in registers.chunk_by(|one, other| one == other) {
        let value = run[0];
        if value > VALUE_MAX || bytes.len() > SPARSE_BYTES_MAX {
            return None;
        }
        if value > 0 {
            let encode_run = |run: &[u8]| 1 << 7 | (value - 1) << 2 | length_bytes(run)[0];
            bytes.extend(run.chunks(SHORT_RUN_MAX).map(encode_run));
        } else if run.len() <= SHORT_ZEROS_MAX {
            bytes.push(length_bytes(run)[0]);
        } else {
            let [low, high] = length_bytes(run);
            bytes.extend([1 << 6 | high, low]);
        }
    }
    (bytes.len() <= SPARSE_BYTES_MAX).then_some(bytes)
}

/// The length of a run of registers minus one, as the sparse encoding stores it. The lower byte comes first.
fn length_bytes(run: &[u8]) -> [u8; 2] {
    u16::try_from(run.len() - 1).expect("there are fewer registers").to_le_bytes()
}

/// Austin Appleby's MurmurHash64A, with the seed of Redis.
fn murmur_hash(bytes: &[u8]) -> u64 {
    const SEED: u64 = 0xADC8_3B19;
    const FACTOR: u64 = 0xC6A4_A793_5BD1_E995;
    let mix = |word: u64| {
        let word = word.wrapping_mul(FACTOR);
        (word ^ word >> 47).wrapping_mul(FACTOR)
    };
    let (words, rest) = bytes.as_chunks::<8>();
    let start = SEED ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    let mut hash =
        words.iter().fold(start, |hash, word| (hash ^ mix(u64::from_le_bytes(*word))).wrapping_mul(FACTOR));
    if !rest.is_empty() {
        let mut word = [0; 8];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(FACTOR);
    }
    hash = (hash ^ hash >> 47).wrapping_mul(FACTOR);
    hash ^ hash >> 47
}

/// `PFADD key [element ...]`
fn add(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let key = args.key(0)?;
    let old = HyperLogLog::load(store, &key)?;
    let mut new = old.clone().unwrap_or_else(HyperLogLog::new);
    args[1..].iter().for_each(|element| new.add(element));
    let is_changed = old.as_ref() != Some(&new);
    if is_changed {
        new.store(store, &key);
    }
    Ok(Value::flag(is_changed))
}

/// The union of the HyperLogLogs of all keys.
fn merged(store: &Keyspace, args: &Arguments<'_>) -> Result<HyperLogLog, CommandError> {
    let (mut result, keys) = (HyperLogLog::new(), args.keys(0)?);
    // A repeated key would not change the union, so decode each key only once.
    let keys: BTreeSet<&Key> = keys.iter().collect();
    for key in keys {
        if let Some(other) = HyperLogLog::load(store, key)? {
            result.merge(&other);
        }
    }
    Ok(result)
}

/// `PFCOUNT key [key ...]`
#[expect(clippy::cast_possible_truncation, reason = "an estimate is a rounded number")]
fn count(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    Ok(Value::Integer(merged(store, args)?.estimate() as i64))
}

/// `PFMERGE destination [key ...]`
fn merge(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let result = merged(store, args)?;
    result.store(store, &args.key(0)?);
    Ok(Value::Okay)
}
