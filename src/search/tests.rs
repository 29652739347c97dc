//! Compares searches with a scan of a model, which shares no code with the index, and tests single rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_base::prng::Prng;
use quorate_json::Document;

use crate::content::Group;
use crate::record::Record;
use crate::{
    Content, Definition, FieldVisitor, KeyState, Request, Results, Search, SearchError, Source, Values,
};

/// The values of some keys.
#[derive(Default)]
struct Keys {
    hashes: BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>,
    documents: BTreeMap<Vec<u8>, Document>,
    expired: BTreeSet<Vec<u8>>,
}

impl Values for Keys {
    fn field(&self, key: &[u8], name: &[u8]) -> Option<&[u8]> {
        self.hashes.get(key)?.get(name).map(Vec::as_slice)
    }

    fn stored_fields(&self, keys: &[&[u8]], name: &[u8]) -> Vec<&[u8]> {
        keys.iter().map(|key| self.field(key, name).unwrap_or_default()).collect()
    }

    fn visit_fields(&self, key: &[u8], visit: &mut FieldVisitor<'_>) -> Result<(), SearchError> {
        self.hashes.get(key).into_iter().flatten().try_for_each(|(name, value)| visit(name, value))
    }

    fn document(&self, key: &[u8]) -> Option<&Document> {
        self.documents.get(key)
    }

    fn state(&self, key: &[u8]) -> KeyState {
        if self.expired.contains(key) { KeyState::Expired } else { KeyState::Whole }
    }

    fn visit_expired(&self, visit: &mut dyn FnMut(&[u8])) {
        self.expired.iter().for_each(|key| visit(key));
    }

    fn may_read(&self, key: &[u8]) -> bool {
        !key.ends_with(b"77")
    }
}

struct Index {
    content: Content,
    keys: Keys,
}

fn split(line: &str) -> Vec<&[u8]> {
    line.split_whitespace().map(str::as_bytes).collect()
}

fn vector(components: &[f32]) -> Vec<u8> {
    components.iter().flat_map(|it| it.to_le_bytes()).collect()
}

impl Index {
    fn new(definition: &str) -> Index {
        let definition = Arc::new(Definition::parse(&split(definition)).unwrap());
        Index { content: Content::new(definition), keys: Keys::default() }
    }

    fn update(&mut self, key: &[u8]) {
        let field = |name: &[u8]| self.keys.field(key, name);
        let hash = self.keys.hashes.contains_key(key).then_some(Source::Hash(&field));
        self.content.update(key, hash.or(self.keys.document(key).map(Source::Json)));
    }

    fn set_hash(&mut self, key: &str, fields: &[(&str, &[u8])]) {
        let fields = fields.iter().map(|(name, value)| (name.as_bytes().to_vec(), value.to_vec()));
        self.keys.hashes.insert(key.into(), fields.collect());
        self.update(key.as_bytes());
    }

    fn set_json(&mut self, key: &str, text: &str) {
        self.keys.documents.insert(key.into(), Document::parse(text.as_bytes()).unwrap());
        self.update(key.as_bytes());
    }

    fn begin(&self, query: &str, options: &str) -> Result<Search, SearchError> {
        let target = vector(&[1.0, 0.0]);
        let mut words = [vec![query.as_bytes()], split(options), split("PARAMS 4 w Memories q")].concat();
        words.push(&target);
        Ok(Search::new(Request::parse(self.content.definition(), &words)?, 1 << 20))
    }

    /// The keys and the fields that a search finds, or its error.
    fn find(&self, query: &str, options: &str) -> String {
        match self.begin(query, options).and_then(|mut search| search.run(&self.content, &self.keys)) {
            Ok(results) => {
                let words =
                    results.found.into_iter().flat_map(|it| [vec![it.key], it.fields.concat()].concat());
                String::from_utf8(words.collect::<Vec<_>>().join(&b' ')).unwrap()
            }
            Err(error) => error.to_string(),
        }
    }
}

/// A value in the model.
#[derive(Clone, Debug)]
struct Item {
    tags: Vec<&'static str>,
    number: Option<i16>,
    words: Vec<&'static str>,
    point: Option<[i16; 2]>,
    is_broken: bool,
}

const TAGS: [&str; 4] = ["red", "Green", "blue", "rose"];

/// Words with their stems.
const WORDS: [(&str, &str); 5] =
    [("memory", "memori"), ("memories", "memori"), ("run", "run"), ("running", "run"), ("cat", "cat")];

fn small(prng: &mut Prng) -> i16 {
    i16::try_from(prng.below(9)).unwrap() - 4
}

impl Item {
    fn random(prng: &mut Prng) -> Item {
        Item {
            tags: (0..prng.below(3)).map(|_| prng.pick(&TAGS)).collect(),
            number: prng.chance(800).then(|| small(prng)),
            words: (0..prng.below(4)).map(|_| prng.pick(&WORDS).0).collect(),
            point: prng.chance(800).then(|| [small(prng), small(prng)]),
            is_broken: prng.chance(50),
        }
    }

    fn distance(&self) -> Option<i16> {
        self.point.map(|[x, y]| (x - 1) * (x - 1) + y * y)
    }

    fn store(&self, index: &mut Index, key: &str, is_json: bool) {
        let number = if self.is_broken { Some("\"x\"".into()) } else { self.number.map(|it| it.to_string()) };
        let text = self.words.join(", the ");
        if is_json {
            let number = number.map(|it| format!(",\"n\":{it}")).unwrap_or_default();
            let point = self.point.map(|it| format!(",\"v\":{it:?}")).unwrap_or_default();
            return index.set_json(key, &format!("{{\"g\":{:?},\"t\":{text:?}{number}{point}}}", self.tags));
        }

        let tags = self.tags.join(" , ");
        let point = self.point.map(|point| vector(&point.map(f32::from)));
        let mut fields = vec![("g", tags.as_bytes()), ("t", text.as_bytes())];
        fields.extend(number.as_ref().map(|it| ("n", it.as_bytes())));
        fields.extend(point.as_deref().map(|it| ("v", it)));
        index.set_hash(key, &fields);
    }
}

type Condition = Box<dyn Fn(&Item) -> bool>;

/// A query, and its meaning.
fn condition(prng: &mut Prng, depth: u64) -> (String, Condition) {
    let [tag, other] = [(); 2].map(|()| prng.pick(&TAGS));
    let [(word, stem), (next, _)] = [(); 2].map(|()| prng.pick(&WORDS));
    let [min, max] = [(); 2].map(|()| small(prng));
    let has_stem = move |word: &&str| WORDS.contains(&(*word, stem));

    match prng.below(9 + 3 * depth) {
        0 => ("*".into(), Box::new(|_| true)),
        1 => (
            format!("@g:{{{} | {other}}}", tag.to_uppercase()),
            Box::new(move |it| it.tags.contains(&tag) || it.tags.contains(&other)),
        ),
        2 => (format!("@g:{{{}*}}", &tag[..2]), Box::new(move |it| it.tags.contains(&tag))),
        3 => {
            (format!("@n:[({min} {max}]"), Box::new(move |it| it.number.is_some_and(|n| min < n && n <= max)))
        }
        4 => (format!("@t:{word}"), Box::new(move |it| it.words.iter().any(has_stem))),
        5 => (
            format!("\"{word} {next}\""),
            Box::new(move |it| it.words.windows(2).any(|it| it == [word, next])),
        ),
        6 => (format!("*{}", &word[1..]), Box::new(move |it| it.words.contains(&word))),
        7 => ("ismissing(@n)".into(), Box::new(|it| it.number.is_none())),
        8 => ("@v:[VECTOR_RANGE 9 $q]".into(), Box::new(|it| it.distance().is_some_and(|it| it <= 9))),
        choice => {
            let (one_text, one) = condition(prng, depth - 1);
            let (other_text, other) = condition(prng, depth - 1);
            match choice % 3 {
                0 => (format!("({one_text}) ({other_text})"), Box::new(move |it| one(it) && other(it))),
                1 => (format!("({one_text})|({other_text})"), Box::new(move |it| one(it) || other(it))),
                _ => (format!("-({one_text})"), Box::new(move |it| !one(it))),
            }
        }
    }
}

/// An index with its model.
struct World {
    index: Index,
    is_json: bool,
    names: Vec<String>,
    items: BTreeMap<String, Item>,
}

impl World {
    fn new(is_json: bool, names: Vec<String>) -> World {
        let kinds = [
            "g TAG",
            "n NUMERIC INDEXMISSING",
            "t TEXT",
            "v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
        ];
        let (key_type, start) = if is_json { ("JSON", "$.") } else { ("HASH", "") };
        let schema = kinds.map(|kind| format!("{start}{} AS {kind}", &kind[..1])).join(" ");
        World {
            index: Index::new(&format!("i ON {key_type} SCHEMA {schema}")),
            is_json,
            names,
            items: BTreeMap::new(),
        }
    }

    /// Writes, deletes or expires a key. Returns it, unless the index is not told.
    fn change(&mut self, prng: &mut Prng) -> Option<String> {
        let key = prng.pick(&self.names);
        let keys = &mut self.index.keys;
        if prng.chance(100) && self.items.remove(&key).is_some() {
            keys.expired.insert(key.into());
            return None;
        }

        self.items.remove(&key);
        keys.expired.remove(key.as_bytes());
        keys.hashes.remove(key.as_bytes());
        keys.documents.remove(key.as_bytes());
        self.index.update(key.as_bytes());
        if prng.chance(850) {
            let item = Item::random(prng);
            item.store(&mut self.index, &key, self.is_json);
            self.items.insert(key.clone(), item);
        }
        Some(key)
    }

    /// Searches in steps, with up to `changes` between them, and compares the results with a scan.
    fn check_search(&mut self, prng: &mut Prng, changes: u64) {
        let (mut query, condition) = condition(prng, 2);
        let nearest = prng.chance(300).then(|| prng.place(6));
        if let Some(count) = nearest {
            query = format!("({query})=>[KNN {count} @v $q]");
        }
        let order = prng.pick(&["", "SORTBY n", "SORTBY n DESC"]);
        let [offset, count] = [prng.place(3), prng.place(12)];
        let options = format!("NOCONTENT {order} LIMIT {offset} {count} DIALECT {}", 1 + prng.below(2));

        let mut search = self.index.begin(&query, &options).unwrap();
        let Results { total, found } = loop {
            let steps = prng.place(60 * self.names.len());
            if let Some(results) = search.step(&self.index.content, &self.index.keys, steps).unwrap() {
                break results;
            }
            for _ in 0..prng.below(changes + 1) {
                self.change(prng).inspect(|key| search.note_change(key.as_bytes()));
            }
        };

        let is_match =
            |(key, item): &(&String, &Item)| !item.is_broken && condition(item) && !key.ends_with("77");
        let mut expected: Vec<_> = self.items.iter().filter(is_match).collect();
        if let Some(count) = nearest {
            expected.retain(|(_, item)| item.point.is_some());
            expected.sort_by_key(|(_, item)| item.distance());
            expected.truncate(count);
        }
        expected.sort_by_key(|(key, item)| match order {
            "" => (false, None, *key),
            "SORTBY n" => (item.number.is_none(), item.number, *key),
            _ => (item.number.is_none(), item.number.map(|it| -it), *key),
        });
        let page: Vec<_> = expected.iter().skip(offset).take(count).map(|(key, _)| key.as_bytes()).collect();
        let found: Vec<_> = found.iter().map(|it| &it.key[..]).collect();
        assert_eq!((total, found), (expected.len(), page), "{query} {options}");
    }
}

/// Keys of which some have the same hash.
fn names(count: usize) -> Vec<String> {
    let mut all: Vec<_> = (0..200_000).map(|it| (Group::of(it.to_string().as_bytes()), it)).collect();
    all.sort_unstable();
    let twins: Vec<_> =
        all.windows(2).filter(|pair| pair[0].0 == pair[1].0).flatten().map(|it| it.1).collect();
    assert!(twins.len() >= 4);
    twins.into_iter().chain(70..).take(count).map(|it| it.to_string()).collect()
}

#[test]
fn a_search_finds_what_a_scan_finds_although_keys_change_between_its_steps() {
    let all = names(1_500);
    for (seed, (count, changes, searches)) in
        (0..).zip([(20, 3, 1_000), (150, 9, 200), (1_500, 1_500, 8)].repeat(2))
    {
        let mut prng = Prng::new(seed);
        let mut world = World::new(seed % 2 == 1, all[..count].to_vec());
        for _ in 0..3 * count {
            world.change(&mut prng);
        }
        for _ in 0..searches {
            world.check_search(&mut prng, changes);
        }

        let mut rebuilt = World::new(world.is_json, Vec::new()).index;
        rebuilt.keys = world.index.keys;
        all.iter().rev().for_each(|key| rebuilt.update(key.as_bytes()));
        assert!(rebuilt.content == world.index.content, "the content depends on the order of the changes");
    }
}

#[test]
fn a_search_begins_again_if_all_its_best_matches_are_deleted() {
    let mut index = Index::new("i SCHEMA n NUMERIC");
    (0..3_000).for_each(|it| index.set_hash(&format!("{it}k"), &[("n", it.to_string().as_bytes())]));
    let mut search = index.begin("*", "SORTBY n NOCONTENT LIMIT 0 1").unwrap();
    assert_eq!(search.step(&index.content, &index.keys, 14_000), Ok(None));

    for key in (0..2_900).map(|it| format!("{it}k").into_bytes()) {
        index.keys.hashes.remove(&key);
        index.update(&key);
        search.note_change(&key);
    }
    let results = search.step(&index.content, &index.keys, 14_000).unwrap().unwrap();
    assert_eq!((results.total, &results.found[0].key[..]), (100, &b"2900k"[..]));
}

#[test]
fn a_rare_tag_needs_few_steps_beside_a_frequent_one() {
    let mut index = Index::new("i SCHEMA g TAG");
    (0..3_000).for_each(|it| index.set_hash(&format!("{it}k"), &[("g", format!("all,{it}").as_bytes())]));
    let mut search = index.begin("@g:{all} @g:{5}", "").unwrap();
    assert_eq!(search.run(&index.content, &index.keys).unwrap().total, 1);
    assert!(search.steps() < 400 && search.estimate(&index.content) < 400, "{}", search.steps());
}

#[test]
fn a_text_with_too_many_words_for_postings_is_found() {
    let mut index = Index::new("i SCHEMA t TEXT");
    let text: Vec<_> = (0..3_000).map(|it| format!("w{it}")).collect();
    index.set_hash("long", &[("t", text.join(" ").as_bytes())]);
    assert_eq!(index.content.posting_count(), 1);
    assert_eq!([index.find("w2999", "NOCONTENT"), index.find("w3000", "NOCONTENT")], ["long", ""]);
}

#[test]
fn queries_have_the_meaning_of_redisearch() {
    let mut index =
        Index::new("i SCHEMA t TEXT INDEXEMPTY u TEXT NOSTEM g TAG INDEXEMPTY c TAG CASESENSITIVE n NUMERIC");
    index.set_hash("1", &[("t", br"users\.u1 memories"), ("g", "Été, a b".as_bytes()), ("n", b"-0")]);
    index.set_hash("2", &[("t", b"users.u1 cats"), ("u", b"memories"), ("c", b"A|b"), ("n", b"inf")]);
    index.set_hash("3", &[("t", b""), ("u", b"dogs"), ("g", b""), ("n", b".5")]);
    for (query, options, expected) in [
        (r"@t:users\.u1", "", "1"),
        (r#"@t:("users\.u1")"#, "", "1"),
        (r#"@t:"users.u1""#, "", "2"),
        ("@t:users*", "", "1 2"),
        ("@t:u*", "", ""),
        ("@t|u:*emor*", "", "1 2"),
        ("memory", "", "1"),
        ("memory", "VERBATIM", ""),
        ("$w", "INFIELDS 1 u", "2"),
        ("the", "", ""),
        ("the cat", "", "2"),
        ("cat u1|dogs", "", "2"),
        ("cat u1|dogs", "DIALECT 2", "2 3"),
        ("-cat memories", "", "1 3"),
        ("-cat memories", "DIALECT 2", "1"),
        ("@t:cat memories", "", ""),
        ("@t:cat memories", "DIALECT 2", "2"),
        ("@g:{éTÉ} @g:{ a b } @g:{a\\ b}", "", "1"),
        (r#"@g:{""} @t:"""#, "", "3"),
        (r"@c:{a\|b}", "", ""),
        (r#"@c:{"A|b"}"#, "", "2"),
        ("@c:{'A|b'}", "DIALECT 2", "2"),
        ("@g:{''} @t:''", "DIALECT 2", "3"),
        ("'u1 cats' -'cats u1'", "DIALECT 2", "2"),
        ("'cats u1'", "", "2"),
        ("cats'u1 users'cats", "DIALECT 2", "2"),
        ("'cats", "DIALECT 2", "2"),
        ("@n:[0 0]", "", "1"),
        ("@n:[.5]", "", "3"),
        ("@n:[(inf +inf]", "", ""),
        ("@n:[(0,(inf]", "", "3"),
        ("(@n>0) @n!=.5", "", "2"),
        ("*", "FILTER n 0 1 INKEYS 2 2 3", "3"),
        ("*", "SORTBY u DESC", "2 3 1"),
        ("", "", ""),
        ("@g:{red", "", "Syntax error at offset 4 near red"),
        ("cat)", "", "Syntax error at offset 3 near )"),
        ("@n:{1}", "", "ERR Expected a TAG field: 'n'"),
        ("$x", "", "ERR No such parameter `x`"),
        ("%cat%", "", "ERR quorate does not support fuzzy matching (%)"),
        ("cat=>{$weight: 2}", "", "ERR quorate does not support $WEIGHT"),
        ("cat", "WITHSCORES", "ERR quorate does not support WITHSCORES"),
        (&"(".repeat(9_000), "", "ERR nothing was done: more than 128 levels in a query"),
        (&"-".repeat(9_000), "", "ERR nothing was done: more than 128 levels in a query"),
        (&"@t:".repeat(9_000), "", "ERR nothing was done: more than 128 levels in a query"),
        (&"cat ".repeat(9_000), "", "ERR nothing was done: more than 4096 conditions in a query"),
        ("*", "LIMIT 1 9223372036854775807", "ERR nothing was done: more than 1000000 results"),
        ("*", "TIMEOUT 9223372036854775808", "ERR Bad arguments for TIMEOUT"),
    ] {
        assert_eq!(index.find(query, &format!("NOCONTENT {options}")), expected, "{query} {options}");
    }
}

#[test]
fn distances_have_the_digits_of_redisearch() {
    for (metric, expected) in [
        ("L2", "a d 1 b d 1 c d inf"),
        ("IP", "a d 0 b d 1 c d -3.0000000055e+38"),
        ("COSINE", "a d 0.292893230915 b d 1 c d inf"),
    ] {
        let mut index =
            Index::new(&format!("i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC {metric}"));
        let vectors: [&[f32]; 5] = [&[1.0, 1.0], &[0.0, 0.0], &[3e38, 3e38], &[f32::NAN, 0.0], &[1.0]];
        for (key, components) in ["a", "b", "c", "d", "e"].into_iter().zip(vectors) {
            index.set_hash(key, &[("v", &vector(components))]);
        }
        assert_eq!(index.find("*=>[KNN 9 @v $q EF_RUNTIME 5 AS d]", "RETURN 1 d"), expected);
        assert_eq!(index.content.failure_count(), 2);
    }
}

#[test]
fn equal_vectors_have_the_cosine_distance_0() {
    let mut prng = Prng::new(1);
    for _ in 0..200 {
        let bytes = vector(&[(); 21].map(|()| f32::from(small(&mut prng)) / 7.0));
        let vector = crate::vector::Vector::new(&bytes, 21).unwrap();
        assert_eq!(vector.distances([vector], crate::Metric::Cosine), [0.0]);
    }
}

/// Log entries depend on these bits, so vector instructions must not change the order of the additions.
#[test]
fn a_distance_has_the_bits_of_16_partial_sums() {
    let mut prng = Prng::new(1);
    for dimensions in [1, 15, 16, 17, 50, 384] {
        let mut random = || (0..dimensions).map(|_| f32::from(small(&mut prng)) / 7.0).collect();
        let all: [Vec<f32>; 8] = std::array::from_fn(|_| random());
        let bytes = all.each_ref().map(|components| vector(components));
        let vectors = bytes.each_ref().map(|bytes| crate::vector::Vector::new(bytes, dimensions).unwrap());

        let sum = |other: &[f32], term: fn(f32, f32) -> f32| {
            let terms: Vec<f32> = all[0].iter().zip(other).map(|(one, other)| term(*one, *other)).collect();
            let (rows, rest) = terms.as_chunks::<16>();
            let lanes = (0..16).map(|lane| rows.iter().fold(0.0, |sum, row| sum + row[lane]));
            lanes.chain(rest.iter().copied()).fold(0.0, |total, sum| total + sum)
        };
        let squares = all.each_ref().map(|other| sum(other, |one, other| (one - other) * (one - other)));
        let products = all.each_ref().map(|other| 1.0 - sum(other, |one, other| one * other));

        for (metric, expected) in [(crate::Metric::L2, squares), (crate::Metric::InnerProduct, products)] {
            let singles = vectors.map(|other| vectors[0].distances([other], metric)[0]);
            for found in [vectors[0].distances(vectors, metric), singles] {
                assert_eq!(found.map(f32::to_bits), expected.map(f32::to_bits), "{dimensions}");
            }
        }
    }
}

#[test]
fn a_document_with_many_vectors_has_the_distance_of_its_nearest() {
    let mut index =
        Index::new("i ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
    for (key, nearest) in [("a", 1), ("b", 2), ("c", 3)] {
        let vectors: Vec<[usize; 2]> = (0..7).map(|at| [1, nearest + (at + 2 * nearest) % 7]).collect();
        index.set_json(key, &format!("{{\"v\":{vectors:?}}}"));
    }
    assert_eq!(index.find("*=>[KNN 2 @v $q AS d]", "RETURN 1 d"), "a d 1 b d 4");
    assert_eq!(index.find("@v:[VECTOR_RANGE 4 $q]", "NOCONTENT"), "a b");
}

#[test]
fn an_unchanged_word_keeps_the_stem_of_the_old_record() {
    let definition = Definition::parse(&split("i SCHEMA t TEXT")).unwrap();
    let encode = |text: &'static [u8], old: Option<&[u8]>| {
        let mut steps = 0;
        let source = Source::Hash(&|_| Some(text));
        let record = crate::record::encode(&definition, b"k", source, old.map(Record), &mut steps);
        (String::from_utf8(record.into()).unwrap(), steps)
    };
    let (old, _) = encode(b"cats and memories", None);
    let (new, steps) = encode(b"The dogs, memories and birds", None);

    // The stemmer would not return this stem.
    let mark = |record: String| record.replace("\x06memori", "\x06MEMORI");
    let reused = encode(b"The dogs, memories and birds", Some(mark(old).as_bytes()));
    assert!(reused.0.contains("MEMORI"));
    assert_eq!(reused, (mark(new), steps));
}

#[test]
fn the_index_of_a_vector_in_a_hash_needs_less_than_32_bytes() {
    let mut index = Index::new("i SCHEMA v VECTOR FLAT 6 TYPE FLOAT32 DIM 384 DISTANCE_METRIC IP");
    index.set_hash("v:99999", &[("v", &vector(&[1.0; 384]))]);
    assert!(index.content.key_count() == 1 && index.content.bytes() < 32, "{}", index.content.bytes());
}

#[test]
fn documents_return_their_fields() {
    let mut index = Index::new("i ON JSON SCHEMA $.a[*].b AS b TAG");
    index.set_json("k", r#"{"a":[{"b":"x\"y"},{"b":true},{"b":null}],"n":null}"#);
    assert_eq!(index.find("@b:{true}", "RETURN 7 b $.a[1] AS o $.n $.none none"), r#"k b x"y o {"b":true}"#);
    assert_eq!(index.find("*", "RETURN 1 b DIALECT 3"), r#"k b ["x\"y",true,null]"#);
}

#[test]
fn a_search_that_needs_too_much_work_or_memory_fails() {
    let mut index = Index::new("i SCHEMA g TAG");
    index.set_hash("k", &[("g", &vec![b'a'; 2 << 20])]);
    let error = index.find(&format!("@g:{{*{}b*}}", "a".repeat(500_000)), "");
    assert_eq!(error, "ERR nothing was done: more than 1000000000 steps in a search");
    assert_eq!(index.find("*", ""), SearchError::TooLarge.to_string());
}

#[test]
fn options_that_would_change_the_result_are_refused_by_name() {
    for (definition, name) in [
        ("i FILTER @a>1 SCHEMA a TAG", "FILTER"),
        ("i LANGUAGE german SCHEMA a TEXT", "LANGUAGE german"),
        ("i SCHEMA a GEO", "GEO attributes"),
        ("i SCHEMA a TEXT PHONETIC dm:en", "PHONETIC"),
        ("i SCHEMA a VECTOR FLAT 6 TYPE FLOAT16 DIM 2 DISTANCE_METRIC L2", "vectors of FLOAT16; use FLOAT32"),
    ] {
        assert_eq!(Definition::parse(&split(definition)), Err(SearchError::Unsupported(name.into())));
    }
}

/// A new compiler or dependency must not change these.
#[test]
fn letters_and_stems_are_fixed() {
    assert!(crate::text::STOP_WORDS.is_sorted());
    let letters: String = ('\0'..'\u{3000}').collect();
    assert_eq!(
        xxhash_rust::xxh3::xxh3_64(&crate::text::lower_case(letters.into())),
        17_833_437_252_915_537_015
    );
    let stems = ["generously", "skies", "dying", "agents"].map(|word| crate::text::stem(word.as_bytes()));
    assert_eq!(stems.join(&b' '), b"generous sky die agent");
}

#[test]
fn a_field_has_at_most_four_attributes() {
    let schema = "i SCHEMA t TEXT t AS a TAG t AS b TAG t AS c TAG u TAG";
    assert_eq!(Definition::parse(&split(schema)).unwrap().repetitions(), 4);
    let refused = Definition::parse(&split(&format!("{schema} t AS d TAG")));
    assert_eq!(refused, Err(SearchError::Limit("attributes for one field", 4)));
}

#[test]
fn the_bytes_of_all_keys_are_those_of_the_index() {
    let mut index = Index::new("i SCHEMA t TEXT g TAG NOINDEX n NUMERIC");
    index.set_hash("a", &[("t", b"cats and dogs"), ("g", b"x,y"), ("n", b"1")]);
    index.set_hash("b", &[("n", b"broken")]);
    let bytes = [b"a", b"b", b"c"].map(|key| index.content.bytes_of(key));
    assert_eq!(bytes.iter().sum::<usize>(), index.content.bytes());
}
