//! Definitions of search indexes, and queries. Each line of an input is one argument. The arguments of
//! `FT.CREATE` come first, and those of `FT.SEARCH` follow an empty line.

use quorate_commands::{Batch, Update, apply, find, read};
use quorate_store::{ClusterTime, Store, Value, indexes};

use super::verdict::Verdict;
use super::weigh::weigh;

/// An attribute or a condition has a few bytes in the input, and some structures in memory.
const MEMORY_PER_BYTE: u64 = 2 << 10;
const MEMORY_MORE: u64 = 4 << 20;

/// Two numbers of `FLOAT32`.
const VECTOR: &str = "AAA@BBB?";

/// Creates the index for a few keys, and searches in it.
pub(crate) fn check(input: &[u8]) -> Verdict {
    let lines: Vec<&[u8]> = input.split(|byte| *byte == b'\n').collect();
    let mut parts = lines.splitn(2, |line| line.is_empty());
    let [definition, request] = [(); 2].map(|()| parts.next().unwrap_or_default());

    let mut store = Store::latest();
    let document = r#"{"g":["a",true],"n":[1,2.5],"t":"old memories","v":[1,0]}"#;
    run(&mut store, "json.set", &["$", document].map(str::as_bytes));
    store_hash(&mut store);

    let (reply, weight) = weigh(|| {
        let memory = store.databases().memory();
        let created = run(&mut store, "ft.create", definition);
        assert!(
            created == Some(Value::Okay) || store.databases().memory() == memory,
            "an error left an index"
        );
        run(&mut store, "ft.info", &[]);
        run(&mut store, "ft.search", request)
    });
    assert!(indexes::match_the_keys(&store));

    let decoded = u64::from(reply.is_some_and(|reply| !matches!(reply, Value::Error(_))));
    Verdict { decoded, peak: weight.peak }.bounded(input, MEMORY_PER_BYTE, MEMORY_MORE)
}

fn store_hash(store: &mut Store) {
    let words = ["hset", "hash", "g", "a, B", "n", "1", "t", "old memories", "v", VECTOR];
    write(store, &Batch::one(&words));
}

/// Executes a command whose first argument is `i`. `None` if it has too few or too many arguments.
fn run(store: &mut Store, name: &str, arguments: &[&[u8]]) -> Option<Value> {
    let words = [&[name.as_bytes(), b"i"], arguments].concat();
    let mut batch = Batch::default();
    batch.push(find(&words).ok()?, &words[1..]).ok()?;
    match batch.is_read_only() {
        true => batch.commands().next().map(|invocation| read(store, &invocation)),
        false => write(store, &batch),
    }
}

fn write(store: &mut Store, batch: &Batch) -> Option<Value> {
    let entry = Update::encode(ClusterTime(1), None, batch);
    apply(store, &Update::decode(&entry).expect("it was just encoded")).pop()
}

pub(crate) fn corpus() -> Vec<Vec<u8>> {
    let schema = "g TAG SEPARATOR , INDEXMISSING n NUMERIC SORTABLE t TEXT WEIGHT 1 INDEXEMPTY \
                  v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE M 4";
    let definitions =
        [format!("PREFIX 1 h STOPWORDS 1 old SCHEMA {schema}"), format!("ON JSON SCHEMA {schema}")];
    let requests = [
        (r#"(@g:{a | b* | "c d" | $w} -@n:[(1 +inf]) | ismissing(@g)"#, "SORTBY g DESC LIMIT 0 5"),
        (r#"@t:(memory|"old memories" *ies mem\.x*) @n>=1 @t:"""#, "RETURN 4 t $..n AS m DIALECT 3"),
        ("(@n:[-inf 5])=>[KNN 2 @v $q EF_RUNTIME 9 AS d]", "SORTBY d INKEYS 1 hash DIALECT 2"),
        ("@v:[VECTOR_RANGE 1.5 $q]=>{$YIELD_DISTANCE_AS: d; $EPSILON: 0.1}", "FILTER n 0 9 SORTBY t"),
    ];

    let lines = |words: &str| words.replace(' ', "\n");
    let inputs = definitions.iter().flat_map(|definition| {
        requests.map(|(query, options)| {
            let options = lines(&format!("{options} PARAMS 4 w x q {VECTOR}"));
            format!("{}\n\n{query}\n{options}", lines(definition)).into_bytes()
        })
    });
    inputs.collect()
}
