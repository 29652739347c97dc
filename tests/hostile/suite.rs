//! Runs each decoder with a number of malformed inputs, which are the same in every run, on two threads.

use std::collections::BTreeSet;

use super::mutator::Mutator;
use super::verdict::Verdict;
use super::{
    answers, client, commands, course, http2, json, log_files, peer, queries, rdb_files, redis_conf,
    s3_replies, scripts, snapshot_files, user_files,
};

/// Number of malformed inputs for each port in an ordinary run.
const FRAMES: u64 = 100_000;

/// Number of threads.
const THREADS: u64 = 2;

/// How an input was changed.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Attack {
    /// Directly, without correcting checksums.
    Blind,
    /// Inside, with corrected checksums.
    Sealed,
}

/// Packs contents into a valid input.
type Seal = fn(&[u8]) -> Vec<u8>;

/// Checks a decoder with an input. Panics if the decoder breaks a guarantee.
type Check = Box<dyn Fn(&[u8], Attack) -> Verdict + Sync>;

/// A decoder and its valid inputs.
struct Target {
    /// Also the name of the test.
    name: &'static str,
    /// One of this many inputs is used, because files take longer.
    share: u64,
    valid: Vec<Vec<u8>>,
    /// The contents of valid inputs, and the function that packs them again.
    bodies: Option<(Vec<Vec<u8>>, Seal)>,
    check: Check,
}

impl Target {
    /// The input with this number. It differs from every valid one.
    fn input(&self, number: u64) -> (Vec<u8>, Attack) {
        let mut mutator = Mutator::new(number);
        let (choices, attack) = match &self.bodies {
            Some((bodies, _)) if number % 2 == 1 => (bodies, Attack::Sealed),
            _ => (&self.valid, Attack::Blind),
        };
        let original = mutator.pick(choices);
        let mut mutated = original.clone();
        while mutated == *original {
            let other = mutator.pick(choices);
            mutator.mutate(&mut mutated, other);
        }
        match &self.bodies {
            Some((_, seal)) if attack == Attack::Sealed => (seal(&mutated), attack),
            _ => (mutated, attack),
        }
    }

    /// Runs all inputs and prints the results.
    fn run_inputs(&self) {
        let is_used = |valid: &&Vec<u8>| (self.check)(valid, Attack::Blind).decoded > 0;
        let used = self.valid.iter().filter(is_used).count();
        assert!(used > self.valid.len() / 2, "{used} of {} valid inputs are useful", self.valid.len());
        let count = (number("HOSTILE_FRAMES").unwrap_or(FRAMES) / self.share).max(1);
        if let Some(number) = number("HOSTILE_INPUT") {
            return self.one(number, &mut Figures::default());
        }
        let share = |thread: u64| {
            let mut figures = Figures::default();
            let step = usize::try_from(THREADS).expect("a small number");
            (thread..count).step_by(step).for_each(|number| self.one(number, &mut figures));
            figures
        };
        let figures = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..THREADS).map(|thread| scope.spawn(move || share(thread))).collect();
            let joined =
                threads.into_iter().map(|thread| thread.join().expect("no input breaks a guarantee"));
            joined.reduce(Figures::with).expect("there are threads")
        });
        println!("{}: {count} malformed inputs, {figures}", self.name);
        assert!(figures.decoded > 0, "all inputs were rejected at once: the mutator changes too much");
    }

    fn one(&self, number: u64, figures: &mut Figures) {
        let (input, attack) = self.input(number);
        let blame = Blame { target: self.name, number, input: &input };
        let verdict = (self.check)(&input, attack);
        drop(blame);
        figures.add(&input, verdict);
    }
}

/// Prints the number of the input when a check fails.
struct Blame<'a> {
    target: &'static str,
    number: u64,
    input: &'a [u8],
}

impl Drop for Blame<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let Blame { target, number, input } = self;
            let shown = input[..input.len().min(2_000)].escape_ascii();
            eprintln!("input {number}: {shown}");
            eprintln!("HOSTILE_INPUT={number} cargo test --test hostile {target} -- --include-ignored");
        }
    }
}

/// The results of all inputs.
#[derive(Clone, Copy, Default)]
struct Figures {
    bytes: u64,
    decoded: u64,
    /// The peak memory usage, and the length of the input that caused it.
    peak: u64,
    peak_input: usize,
}

impl Figures {
    fn add(&mut self, input: &[u8], verdict: Verdict) {
        let Verdict { decoded, peak } = verdict;
        let one = Figures { bytes: input.len() as u64, decoded, peak, peak_input: input.len() };
        *self = self.with(one);
    }

    fn with(self, other: Figures) -> Figures {
        let (peak, peak_input) = (self.peak, self.peak_input).max((other.peak, other.peak_input));
        let (bytes, decoded) = (self.bytes + other.bytes, self.decoded + other.decoded);
        Figures { bytes, decoded, peak, peak_input }
    }
}

impl std::fmt::Display for Figures {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Figures { bytes, decoded, peak, peak_input } = self;
        let megabytes = bytes / 1_000_000;
        write!(formatter, "{megabytes} MB; {decoded} valid values were in them; no panic, no hang; ")?;
        write!(formatter, "at most {peak} bytes were held at a time, for {peak_input} of input")
    }
}

/// A number in an environment variable.
pub(crate) fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("the variable holds a number"))
}

fn plain(check: fn(&[u8]) -> Verdict) -> Check {
    Box::new(move |input, _| check(input))
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn peer_port() {
    let peer::Corpus { streams, bodies } = peer::corpus();
    let known: BTreeSet<Vec<u8>> = bodies.iter().cloned().collect();
    let check = move |input: &[u8], attack| {
        if attack == Attack::Blind {
            let unknown = peer::accepted(input).find(|body| !known.contains(*body));
            assert!(unknown.is_none(), "a changed frame was accepted as valid: {unknown:?}");
        }
        peer::check(input)
    };
    let bodies = Some((bodies, peer::sealed as Seal));
    Target { name: "peer_port", share: 1, valid: streams, bodies, check: Box::new(check) }.run_inputs();
}

#[test]
fn client_port() {
    let (valid, check) = (client::corpus(), plain(client::check));
    Target { name: "client_port", share: 1, valid, bodies: None, check }.run_inputs();
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn etcd_port() {
    let (valid, check) = (http2::corpus(), plain(http2::check));
    Target { name: "etcd_port", share: 5, valid, bodies: None, check }.run_inputs();
}

#[test]
fn etcd_messages() {
    let (valid, check) = (http2::messages(), plain(http2::check_message));
    Target { name: "etcd_messages", share: 1, valid, bodies: None, check }.run_inputs();
}

#[test]
fn course_adapter() {
    let course::Corpus { packets, bodies } = course::corpus();
    let (bodies, check) = (Some((bodies, course::sealed as Seal)), plain(course::check));
    Target { name: "course_adapter", share: 5, valid: packets, bodies, check }.run_inputs();
}

#[test]
fn answers_to_clients() {
    let (valid, check) = (answers::corpus(), plain(answers::check));
    Target { name: "answers_to_clients", share: 5, valid, bodies: None, check }.run_inputs();
}

#[test]
fn commands_and_values() {
    let (valid, check) = (commands::corpus(), plain(commands::check));
    Target { name: "commands_and_values", share: 5, valid, bodies: None, check }.run_inputs();
}

#[test]
fn log_files() {
    let log_files::Corpus { logs, bodies } = log_files::corpus();
    let valid = logs.iter().map(|log| log.file.clone()).collect();
    let prefixes: Vec<log_files::LogContent> = logs.into_iter().flat_map(|log| log.prefixes).collect();
    let check = move |input: &[u8], attack| {
        if attack == Attack::Blind
            && let Some(state) = log_files::state_in(input)
        {
            assert!(prefixes.contains(&state), "recovery found a log that was never written: {state:?}");
        }
        log_files::check(input)
    };
    let bodies = Some((bodies, log_files::sealed as Seal));
    Target { name: "log_files", share: 50, valid, bodies, check: Box::new(check) }.run_inputs();
}

#[test]
fn snapshot_files() {
    let snapshot_files::Corpus { files, bodies } = snapshot_files::corpus();
    let known = files.clone();
    let check = move |input: &[u8], attack| {
        let verdict = snapshot_files::check(input);
        let is_known = known.iter().any(|file| file == input);
        assert!(
            attack == Attack::Sealed || verdict.decoded == 0 || is_known,
            "a changed file was taken for whole"
        );
        verdict
    };
    let bodies = Some((bodies, snapshot_files::sealed as Seal));
    Target { name: "snapshot_files", share: 50, valid: files, bodies, check: Box::new(check) }.run_inputs();
}

#[test]
fn rdb_files() {
    let rdb_files::Corpus { files, records } = rdb_files::corpus();
    let (bodies, check) = (Some((records, rdb_files::sealed as Seal)), plain(rdb_files::check));
    Target { name: "rdb_files", share: 5, valid: files, bodies, check }.run_inputs();
}

#[test]
fn queries() {
    let (valid, check) = (queries::corpus(), plain(queries::check));
    Target { name: "queries", share: 100, valid, bodies: None, check }.run_inputs();
}

#[test]
fn redis_conf() {
    let (valid, check) = (redis_conf::corpus(), plain(redis_conf::check));
    Target { name: "redis_conf", share: 100, valid, bodies: None, check }.run_inputs();
}

#[test]
fn user_files() {
    let (valid, check) = (user_files::corpus(), plain(user_files::check));
    Target { name: "user_files", share: 200, valid, bodies: None, check }.run_inputs();
}

#[test]
fn json_paths() {
    let (valid, check) = (json::corpus(), plain(json::check));
    Target { name: "json_paths", share: 10, valid, bodies: None, check }.run_inputs();
}

#[test]
fn s3_replies() {
    let (valid, check) = (s3_replies::corpus(), plain(s3_replies::check));
    Target { name: "s3_replies", share: 50, valid, bodies: None, check }.run_inputs();
}

#[test]
fn lua_compiler() {
    let check = plain(scripts::check_compiler);
    Target { name: "lua_compiler", share: 25, valid: scripts::corpus(), bodies: None, check }.run_inputs();
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn random_scripts_have_the_same_results_on_all_nodes() {
    let count = number("HOSTILE_FRAMES").unwrap_or(FRAMES) / 250;
    let succeeded: u64 = (0..count).map(|seed| scripts::check(&scripts::random_input(seed)).decoded).sum();
    // Each input has four commands.
    assert!(succeeded > 3 * count, "only {succeeded} commands of {count} inputs have succeeded");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn the_scripts_of_other_tests_have_the_same_results_on_all_nodes() {
    let succeeded: u64 = scripts::examples().iter().map(|script| scripts::check(script).decoded).sum();
    assert!(succeeded > 300, "only {succeeded} scripts have succeeded");
}
