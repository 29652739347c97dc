//! Behaves like ten kube-apiservers, and checks their caches.
//!
//! Each apiserver has a client for each type of object, as in Kubernetes. It lists the objects in pages,
//! keeps a cache with a watch, and creates, updates and deletes objects with transactions that depend on the
//! revision in its cache. From time to time, one apiserver compacts the history.
//!
//! For every event, the previous value must be the one in the cache. So a missing, repeated or reordered
//! event is an error. When the writers have stopped, each cache must equal the store.
//!
//! Arguments: the addresses, separated by commas; the duration in seconds; the pause of each writer between
//! two requests in milliseconds; the number of writers for each apiserver and type. The program prints a line
//! with the results, and exits with status 1 if a check has failed.

use std::assert_matches;
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use etcd_client::{
    Client, CompactionOptions, Compare, CompareOp, ConnectOptions, Error, EventType, GetOptions, KeyValue,
    Txn, TxnOp, TxnOpResponse, WatchOptions, WatchResponse,
};
use tokio::time::{sleep, timeout};

const APISERVERS: usize = 10;
const TYPES: [&str; 5] = ["pods", "leases", "events", "secrets", "nodes"];
/// The number of objects of each type that a writer of each apiserver uses.
const OBJECTS: u64 = 200;
const PAGE: i64 = 50;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(60);

/// A key and the revision of its last change.
type Cache = BTreeMap<Vec<u8>, i64>;

/// What all apiservers share.
#[derive(Default)]
struct Run {
    /// Whether the server is etcd 3.4, whose progress notifications can have a revision whose events follow
    /// later. So nothing is checked. kube-apiserver does not request the progress from this version.
    is_old_etcd: bool,
    /// Whether the writers, and later the caches, must end.
    has_written: AtomicBool,
    is_over: AtomicBool,
    requests: AtomicU64,
    conflicts: AtomicU64,
    failures: AtomicU64,
    events: AtomicU64,
    lists: AtomicU64,
    errors: Mutex<Vec<String>>,
}

/// The cache of an apiserver for one type of object.
struct Objects {
    run: Arc<Run>,
    prefix: String,
    cache: Mutex<Cache>,
    /// The revision up to which the cache is complete.
    revision: AtomicI64,
    seed: AtomicU64,
}

impl Run {
    fn report(&self, error: String) {
        let mut errors = self.errors.lock().expect("no panic");
        if errors.len() < 20 && !self.is_old_etcd {
            errors.push(error);
        }
    }
}

impl Objects {
    /// A random number, from a simple generator.
    fn random(&self, below: u64) -> u64 {
        let next = |seed: u64| seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let seed = self.seed.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |seed| Some(next(seed)));
        (seed.expect("it always changes") >> 33) % below
    }

    /// Reads all objects at one revision, in pages.
    async fn list(&self, client: &mut Client) -> Result<(Cache, i64), Error> {
        let (mut found, mut revision) = (Cache::new(), 0);
        let mut start = self.prefix.clone().into_bytes();
        let mut end = start.clone();
        *end.last_mut().expect("a prefix") += 1;
        loop {
            let options = GetOptions::new().with_range(end.clone()).with_limit(PAGE).with_revision(revision);
            let page = client.get(start.clone(), Some(options)).await?;
            if revision == 0 {
                revision = page.header().expect("a header").revision();
            }
            found.extend(page.kvs().iter().map(|object| (object.key().to_vec(), object.mod_revision())));
            match page.kvs().last().filter(|_| page.more()) {
                Some(last) => start = [last.key(), &[0]].concat(),
                None => return Ok((found, revision)),
            }
        }
    }

    /// Keeps the cache up to date until the run is over.
    async fn watch(self: Arc<Objects>, mut client: Client) {
        let mut must_list = true;
        while !self.run.is_over.load(Ordering::Relaxed) {
            if must_list {
                let Ok((cache, revision)) = self.list(&mut client).await else {
                    sleep(Duration::from_millis(100)).await;
                    continue;
                };
                self.run.lists.fetch_add(1, Ordering::Relaxed);
                *self.cache.lock().expect("no panic") = cache;
                self.revision.store(revision, Ordering::Relaxed);
            }
            must_list = self.follow(&mut client).await.unwrap_or(false);
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Applies events until the stream ends. Returns whether the objects must be listed again.
    async fn follow(&self, client: &mut Client) -> Result<bool, Error> {
        let start = self.revision.load(Ordering::Relaxed) + 1;
        let options = WatchOptions::new().with_prefix().with_prev_key().with_progress_notify();
        let options = options.with_start_revision(start);
        let mut stream = client.watch(self.prefix.as_str(), Some(options)).await?;
        while !self.run.is_over.load(Ordering::Relaxed) {
            match timeout(Duration::from_millis(100), stream.message()).await {
                // kube-apiserver does this while a client waits for a fresh list.
                Err(_) => stream.request_progress().await?,
                Ok(message) => match message? {
                    Some(message) if message.canceled() => return Ok(message.compact_revision() > 0),
                    Some(message) => self.apply(&message),
                    None => return Ok(false),
                },
            }
        }
        Ok(false)
    }

    fn apply(&self, message: &WatchResponse) {
        let mut cache = self.cache.lock().expect("no panic");
        let known = self.revision.load(Ordering::Relaxed);
        for event in message.events() {
            self.run.events.fetch_add(1, Ordering::Relaxed);
            let (object, old) = (event.kv().expect("an object"), event.prev_kv().map(KeyValue::mod_revision));
            let revision = object.mod_revision();
            if revision <= known {
                self.run.report(format!("revision {revision} came after {known}"));
            }
            let is_deletion = event.event_type() == EventType::Delete;
            let cached = if is_deletion {
                cache.remove(object.key())
            } else {
                cache.insert(object.key().to_vec(), revision)
            };
            if cached != old {
                let key = String::from_utf8_lossy(object.key()).into_owned();
                self.run.report(format!("{key} at {revision}: {cached:?} in the cache, {old:?} before"));
            }
        }
        let revision = message.header().map_or(0, |header| header.revision());
        // The answer to the creation of a watch has a revision whose events were not sent yet.
        if !message.created() {
            if revision < known {
                self.run.report(format!("progress {revision} came after {known}"));
            }
            self.revision.store(revision.max(known), Ordering::Relaxed);
        }
    }

    /// Creates, updates and deletes objects until the run is over. `count`: the number of different objects.
    async fn write(self: Arc<Objects>, mut client: Client, pause: Duration, count: u64) {
        // Writers with long pauses do not write at the same time.
        sleep(pause * u32::try_from(self.random(100)).expect("small") / 100).await;
        while !self.run.has_written.load(Ordering::Relaxed) {
            let key = format!("{}default/object-{}", self.prefix, self.random(count)).into_bytes();
            let cached = self.cache.lock().expect("no panic").get(&key).copied().unwrap_or(0);
            let value = vec![b'x'; 200 + usize::try_from(self.random(2_000)).expect("small")];
            let operation = if cached > 0 && self.random(5) == 0 {
                TxnOp::delete(key.clone(), None)
            } else {
                TxnOp::put(key.clone(), value, None)
            };
            let request = Txn::new()
                .when([Compare::mod_revision(key.clone(), CompareOp::Equal, cached)])
                .and_then([operation])
                .or_else([TxnOp::get(key, None)]);
            self.run.requests.fetch_add(1, Ordering::Relaxed);
            match client.txn(request).await {
                Ok(response) if !response.succeeded() => {
                    self.run.conflicts.fetch_add(1, Ordering::Relaxed);
                    assert_matches!(response.op_responses()[..], [TxnOpResponse::Get(_)]);
                }
                Ok(_) => {}
                Err(_) => {
                    self.run.failures.fetch_add(1, Ordering::Relaxed);
                    sleep(Duration::from_millis(100)).await;
                }
            }
            if !pause.is_zero() {
                sleep(pause).await;
            }
        }
    }
}

/// Compacts the history up to the revision of the previous compaction, as one of the apiservers.
async fn compact(run: Arc<Run>, mut client: Client) {
    let (mut version, mut revision) = (0, 0);
    let mut last = Instant::now();
    while !run.has_written.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(200)).await;
        if last.elapsed() < COMPACTION_INTERVAL {
            continue;
        }
        last = Instant::now();
        let key = "compact_rev_key";
        let request = Txn::new()
            .when([Compare::version(key, CompareOp::Equal, version)])
            .and_then([TxnOp::put(key, revision.to_string(), None)])
            .or_else([TxnOp::get(key, None)]);
        let Ok(response) = client.txn(request).await else { continue };
        let present = response.header().expect("a header").revision();
        if response.succeeded() {
            version += 1;
            if revision > 0 {
                // Another apiserver may have compacted more.
                let _ = client.compact(revision, Some(CompactionOptions::new())).await;
            }
        } else if let [TxnOpResponse::Get(found)] = &response.op_responses()[..] {
            version = found.kvs().first().map_or(0, KeyValue::version);
        }
        revision = present;
    }
}

/// Compares all caches with the store, when they have received all events.
async fn compare(caches: &[Arc<Objects>], client: &mut Client) -> Result<(), Error> {
    let last = client.get("last", None).await?.header().expect("a header").revision();
    for objects in caches {
        let began = Instant::now();
        while objects.revision.load(Ordering::Relaxed) < last && began.elapsed() < Duration::from_secs(30) {
            sleep(Duration::from_millis(20)).await;
        }
        let (wanted, _) = objects.list(client).await?;
        let found = objects.cache.lock().expect("no panic").clone();
        if found != wanted {
            let (known, counts) = (objects.revision.load(Ordering::Relaxed), [found.len(), wanted.len()]);
            let error = format!("{}: the cache differs at {known} of {last}", objects.prefix);
            objects.run.report(format!("{error}: {counts:?}"));
        }
    }
    Ok(())
}

async fn run(
    endpoints: &[String],
    duration: Duration,
    pause: Duration,
    writers: u64,
) -> Result<Arc<Run>, Error> {
    let options = ConnectOptions::new()
        .with_timeout(Duration::from_secs(10))
        .with_connect_timeout(Duration::from_secs(2))
        .with_keep_alive(Duration::from_secs(5), Duration::from_secs(3));
    let version =
        Client::connect(endpoints, Some(options.clone())).await?.status().await?.version().to_owned();
    let run = Arc::new(Run { is_old_etcd: version.starts_with("3.4."), ..Run::default() });
    let (mut caches, mut tasks) = (Vec::new(), Vec::new());
    for number in 0..APISERVERS {
        for kind in TYPES {
            // Each client begins with another endpoint.
            let mut endpoints = endpoints.to_vec();
            let first = number % endpoints.len();
            endpoints.rotate_left(first);
            let client = Client::connect(endpoints, Some(options.clone())).await?;
            let objects = Arc::new(Objects {
                run: Arc::clone(&run),
                prefix: format!("/registry/{kind}/"),
                cache: Mutex::default(),
                revision: AtomicI64::new(0),
                seed: AtomicU64::new((caches.len() as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15)),
            });
            tokio::spawn(Arc::clone(&objects).watch(client.clone()));
            for _ in 0..writers {
                let writer = Arc::clone(&objects).write(client.clone(), pause, OBJECTS * writers);
                tasks.push(tokio::spawn(writer));
            }
            caches.push(objects);
        }
        let client = Client::connect(endpoints, Some(options.clone())).await?;
        tasks.push(tokio::spawn(compact(Arc::clone(&run), client)));
    }
    sleep(duration).await;
    // The writers end first, so that the caches can catch up.
    run.has_written.store(true, Ordering::Relaxed);
    for task in tasks {
        task.await.expect("no panic");
    }
    let mut client = Client::connect(endpoints, Some(options)).await?;
    let began = Instant::now();
    while !run.is_old_etcd
        && let Err(error) = compare(&caches, &mut client).await
    {
        // A node may still be down.
        if began.elapsed() > Duration::from_secs(60) {
            return Err(error);
        }
        sleep(Duration::from_millis(200)).await;
    }
    run.is_over.store(true, Ordering::Relaxed);
    Ok(run)
}

#[tokio::main]
async fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let [endpoints, seconds, pause, writers] = &words[..] else {
        eprintln!("arguments: ADDRESSES SECONDS PAUSE_MS WRITERS");
        return ExitCode::from(64);
    };
    let endpoints: Vec<String> = endpoints.split(',').map(str::to_owned).collect();
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let (duration, pause) = (Duration::from_secs(number(seconds)), Duration::from_millis(number(pause)));
    match run(&endpoints, duration, pause, number(writers)).await {
        Err(error) => {
            println!("FAILED {error}");
            ExitCode::FAILURE
        }
        Ok(run) => {
            let number = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
            println!(
                "requests {} conflicts {} failures {} events {} lists {}",
                number(&run.requests),
                number(&run.conflicts),
                number(&run.failures),
                number(&run.events),
                number(&run.lists)
            );
            let errors = run.errors.lock().expect("no panic");
            errors.iter().for_each(|error| println!("FAILED {error}"));
            if errors.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
    }
}
