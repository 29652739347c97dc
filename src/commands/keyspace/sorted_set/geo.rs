//! Sorted sets of positions on Earth. The score of a member is its geohash; see `geohash`.
//!
//! GEORADIUS and GEORADIUSBYMEMBER are reads, which need no log entry. With the option STORE or STOREDIST, a
//! batch contains the internal command `_georadiusstore` instead. It has the arguments of GEOSEARCHSTORE,
//! which [`storing`] returns.

use std::ops::{Bound, Range};

use quorate_base::portable::to_usize;
use quorate_store::{ClusterVersion, Keyspace, Rule, Score, SortedSet, SortedSetRef, Value};

use super::geohash::{Polygon, Position, Shape};
use crate::arguments::{Arguments, to_integer, to_option};
use crate::error::CommandError;
use crate::keyspace::collections::reply;
use crate::keyspace::set::sets::replace;
use crate::keyspace::{events, work};
use crate::properties::{ScriptWork, Temporary};
use crate::spec::{Command, Keys, Outcome, Run, commands, usage};

/// The largest number of vertices of a polygon.
const VERTICES_MAX: usize = 10_000;

/// Comparing a position with this many edges of a polygon takes as long as calculating its distance.
const EDGES_PER_DISTANCE: usize = 200;

/// The internal command for GEORADIUS and GEORADIUSBYMEMBER that store their result.
pub(crate) const GEORADIUS_STORE: &[u8] = b"_georadiusstore";

// The positions of the first option in GEORADIUS and in GEORADIUSBYMEMBER.
const AFTER_POSITION: i64 = 6;
const AFTER_MEMBER: i64 = 5;

/// The steps of a script to convert a position to a geohash, for each of its three arguments.
const POSITION_STEPS: usize = 64;

pub(crate) const COMMANDS: &[Command] = commands! {
    "geoadd" -5 [WRITE DENYOOM VERSION_4 SHORT_REPLY] [GEO] Keys::One(usage::RW_UPDATE),
        "geo" "3.2.0" "O(log(N)) for each member"
        "Adds members with positions, or changes positions."
        syntax "key [NX | XX] [CH] longitude latitude member [longitude latitude member ...]"
        => Run::Write(add),
        script_work: ScriptWork::PerArgument(POSITION_STEPS);
    "geodist" -4 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.0" "O(1)"
        "Returns the distance between two members."
        syntax "key member1 member2 [M | KM | FT | MI]"
        => Run::Read(distance);
    "geohash" -2 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.0" "O(N) with N members requested"
        "Returns positions as geohashes."
        syntax "key [member ...]"
        => Run::Read(|store, args| of_members(store, args, geohash, &Value::Nil));
    "geopos" -2 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.0" "O(N) with N members requested"
        "Returns positions as longitudes and latitudes."
        syntax "key [member ...]"
        => Run::Read(|store, args| of_members(store, args, coordinates, &Value::NilArray));
    "geosearch" -7 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "6.2.0" "O(N) with N members near the area"
        "Returns the members in a circle, a box or a polygon."
        syntax "key <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius unit | BYBOX \
                width height unit> [ASC | DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"
        => Run::Read(|store, args| search(store, args, Form::Search)),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Search);
    "geosearchstore" -8 [WRITE DENYOOM COPIES_VALUES VERSION_5] [GEO]
        Keys::Two(usage::OW_UPDATE, usage::RO_ACCESS),
        "geo" "6.2.0" "O(N) with N members near the area"
        "Stores the members in a circle or a box, with their positions or distances."
        syntax "destination source <FROMMEMBER member | FROMLONLAT longitude latitude> <BYRADIUS radius \
                unit | BYBOX width height unit> [ASC | DESC] [COUNT count [ANY]] [STOREDIST]"
        => Run::Write(search_and_store),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Store);
    "_georadiusstore" -8 [WRITE DENYOOM INTERNAL COPIES_VALUES VERSION_5] [GEO]
        Keys::Two(usage::OW_UPDATE, usage::RO_ACCESS),
        "geo" "3.2.0" "O(N) with N members near the area"
        "Stores the members in a circle; for GEORADIUS with STORE."
        => Run::Write(search_and_store),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Store),
        permissions: &["geosearchstore"],
        sent_as: "georadius";
    "georadius" -6 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.0" "O(N) with N members near the area"
        "Returns or stores the members in a circle around a position."
        syntax "key longitude latitude radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
                [ASC | DESC] [STORE key | STOREDIST key]"
        => Run::Read(|store, args| search(store, args, Form::Position { may_store: true })),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Position { may_store: true }),
        store_option: AFTER_POSITION;
    "georadius_ro" -6 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.10" "O(N) with N members near the area"
        "Returns the members in a circle around a position."
        syntax "key longitude latitude radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] \
                [ASC | DESC]"
        => Run::Read(|store, args| search(store, args, Form::Position { may_store: false })),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Position { may_store: false });
    "georadiusbymember" -5 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.0" "O(N) with N members near the area"
        "Returns or stores the members in a circle around a member."
        syntax "key member radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC] \
                [STORE key | STOREDIST key]"
        => Run::Read(|store, args| search(store, args, Form::Member { may_store: true })),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Member { may_store: true }),
        store_option: AFTER_MEMBER;
    "georadiusbymember_ro" -5 [READONLY VERSION_4] [GEO] Keys::One(usage::RO_ACCESS),
        "geo" "3.2.10" "O(N) with N members near the area"
        "Returns the members in a circle around a member."
        syntax "key member radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count [ANY]] [ASC | DESC]"
        => Run::Read(|store, args| search(store, args, Form::Member { may_store: false })),
        temporary: Temporary::Found,
        work: |store, args| steps(store, args, Form::Member { may_store: false });
};

/// The arguments of GEOSEARCH and GEORADIUS: the area, and the form of the result.
#[derive(Default)]
struct Query<'a> {
    center: Option<Position>,
    /// `Some(true)`: the center is a member (FROMMEMBER). `Some(false)`: it is a position (FROMLONLAT).
    /// `None`: neither option was given.
    is_around_member: Option<bool>,
    shape: Option<Shape>,
    /// With Valkey's `BYPOLYGON`, only the members of `shape` that are in this polygon are found.
    polygon: Option<Polygon>,
    /// The length of the unit for distances, in meters.
    unit: f64,
    /// The order by distance. `Some(true)`: from the nearest to the farthest member (ASC). `None`: the
    /// request does not ask for an order.
    is_ascending: Option<bool>,
    count: Option<usize>,
    /// `ANY`: return any `count` members in the area instead of the nearest.
    is_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_position: bool,
    /// The key in which GEORADIUS stores the result.
    destination: Option<&'a [u8]>,
    /// Whether the scores of the stored members are their distances (STOREDIST), not their geohashes.
    stores_distances: bool,
}

/// A member that was found, with its score and its distance from the center in meters.
type Found<'a> = (&'a [u8], Score, f64);

fn to_number(word: &[u8], error: &str) -> Result<f64, CommandError> {
    let number = std::str::from_utf8(word).ok().and_then(|text| text.parse::<f64>().ok());
    number.filter(|number| !number.is_nan()).ok_or_else(|| CommandError::new(error))
}

fn to_position(longitude: &[u8], latitude: &[u8]) -> Result<Position, CommandError> {
    let coordinate = |word| to_number(word, "value is not a valid float");
    let (longitude, latitude) = (coordinate(longitude)?, coordinate(latitude)?);
    Position::new(longitude, latitude).ok_or_else(|| {
        CommandError::new(&format!("invalid longitude,latitude pair {longitude:.6},{latitude:.6}"))
    })
}

/// The length of a unit in meters.
fn to_unit(word: &[u8]) -> Result<f64, CommandError> {
    Ok(match &*to_option(word) {
        "m" => 1.0,
        "km" => 1000.0,
        "ft" => 0.3048,
        "mi" => 1609.34,
        _ => return Err(CommandError::new("unsupported unit provided. please use M, KM, FT, MI")),
    })
}

/// Parses the arguments of BYRADIUS. Also returns the length of the unit in meters.
fn to_circle(radius: &[u8], unit: &[u8]) -> Result<(Shape, f64), CommandError> {
    let radius = to_number(radius, "need numeric radius")?;
    if radius < 0.0 {
        return Err(CommandError::new("radius cannot be negative"));
    }
    let unit = to_unit(unit)?;
    Ok((Shape::Circle { radius: radius * unit }, unit))
}

/// Parses the arguments of BYBOX. Also returns the length of the unit in meters.
fn to_box(width: &[u8], height: &[u8], unit: &[u8]) -> Result<(Shape, f64), CommandError> {
    let (width, height) =
        (to_number(width, "need numeric width")?, to_number(height, "need numeric height")?);
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::new("height or width cannot be negative"));
    }
    let unit = to_unit(unit)?;
    Ok((Shape::Box { width: width * unit, height: height * unit }, unit))
}

/// Parses the arguments of BYPOLYGON. Also returns the words after them.
fn to_polygon<'w, 'a>(
    count: &[u8],
    words: &'w [&'a [u8]],
) -> Result<(Polygon, &'w [&'a [u8]]), CommandError> {
    let count = to_integer(count).map_err(|_| CommandError::new("invalid number of vertices"))?;
    let count = to_usize(count).filter(|count| (3..=words.len() / 2).contains(count));
    let count =
        count.ok_or_else(|| CommandError::new("GEOSEARCH BYPOLYGON must have at least 3 vertices"))?;
    if count > VERTICES_MAX {
        return Err(CommandError::new(&format!("a polygon can have at most {VERTICES_MAX} vertices")));
    }
    let (vertices, rest) = words.split_at(2 * count);
    let vertices = vertices.chunks(2).map(|vertex| to_position(vertex[0], vertex[1]));
    Ok((Polygon(vertices.collect::<Result<_, _>>()?), rest))
}

#[expect(clippy::cast_possible_truncation, reason = "a geohash is an integer")]
fn position_of(set: SortedSetRef<'_>, member: &[u8], version: ClusterVersion) -> Option<Position> {
    let bits = set.score(member)?.get() as u64;
    Some(Position::decode(if version.has(Rule::GeohashLimits) { bits } else { bits % (1 << 52) }))
}

/// The position on Earth that a score stands for: the score is a geohash.
#[expect(clippy::cast_possible_truncation, reason = "a geohash has 52 bits")]
fn decode_score(score: Score) -> Position {
    Position::decode(score.get() as u64)
}

fn coordinates(position: Position) -> Value {
    let numbers = [position.longitude, position.latitude];
    Value::Array(numbers.map(|number| Value::Double(Score::new(number).unwrap_or_default())).to_vec())
}

fn geohash(position: Position) -> Value {
    Value::bytes(position.standard_geohash().as_bytes())
}

/// A distance in a reply, in the unit of the request. `unit` is the length of that unit in meters.
fn to_distance(meters: f64, unit: f64) -> Value {
    Value::bytes(format!("{:.4}", meters / unit).as_bytes())
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member ...`
fn add(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let is_flag = |word: &&&[u8]| matches!(&*to_option(word), "nx" | "xx" | "ch");
    let flags: Vec<String> = args[1..].iter().take_while(is_flag).map(|word| to_option(word)).collect();
    let has = |name: &str| flags.iter().any(|flag| flag == name);
    let (members, rest) = args[1 + flags.len()..].as_chunks::<3>();
    if !rest.is_empty() || has("nx") && has("xx") {
        return Err(CommandError::syntax());
    }
    let mut scores = Vec::with_capacity(members.len());
    for [longitude, latitude, member] in members {
        let hash = to_position(longitude, latitude)?.encode();
        scores.push((*member, Score::new(hash as f64).unwrap_or_default()));
    }
    let mut has_changed = false;
    let insert = |set: &mut SortedSet| {
        // Returns whether the reply counts the member: only new ones, or, with CH, also changed ones.
        let mut insert_member = |(member, score): &(&[u8], Score)| {
            let old = set.view().score(member);
            if old.is_some() && has("nx") || old.is_none() && has("xx") {
                return false;
            }
            set.insert(member, *score);
            has_changed |= old != Some(*score);
            old.is_none() || has("ch") && old != Some(*score)
        };
        scores.iter().filter(|one| insert_member(one)).count()
    };
    let count = store.change(&args.key(0)?, insert)?;
    if has_changed {
        events::emit(store, args, "zadd");
    }
    Ok(Value::count(count))
}

/// `GEODIST key member member [unit]`
fn distance(store: &Keyspace, args: &Arguments<'_>) -> Outcome {
    let unit = match args[3..] {
        [] => 1.0,
        [unit] => to_unit(unit)?,
        _ => return Err(CommandError::syntax()),
    };
    let Some(set) = store.collection::<SortedSet>(&args.key(0)?)? else { return Ok(Value::Nil) };
    let both = position_of(set, args[1], store.version()).zip(position_of(set, args[2], store.version()));
    Ok(both.map_or(Value::Nil, |(one, other)| to_distance(one.distance(other), unit)))
}

/// Returns the position of each member as `show` formats it, or `missing` if the member does not exist.
fn of_members(
    store: &Keyspace,
    args: &Arguments<'_>,
    show: fn(Position) -> Value,
    missing: &Value,
) -> Outcome {
    let set = store.collection::<SortedSet>(&args.key(0)?)?;
    let position = |member: &&[u8]| set.and_then(|set| position_of(set, member, store.version()));
    reply(args[1..].iter().map(|member| position(member).map_or_else(|| missing.clone(), show)))
        .map(Value::Array)
}

/// `GEORADIUS key longitude latitude radius unit [option ...]`
fn around_position<'a>(args: &Arguments<'a>) -> Result<Query<'a>, CommandError> {
    let center = Some(to_position(args[1], args[2])?);
    let (shape, unit) = to_circle(args[3], args[4])?;
    Ok(Query { center, shape: Some(shape), unit, ..Query::default() })
}

/// `GEORADIUSBYMEMBER key member radius unit [option ...]`
fn around_member<'a>(
    set: Option<SortedSetRef<'_>>,
    args: &Arguments<'a>,
    version: ClusterVersion,
) -> Result<Query<'a>, CommandError> {
    // Without the key nothing is found, but the options must be checked.
    let Some(set) = set else { return Ok(Query::default()) };
    let center = Some(position_of(set, args[1], version).ok_or_else(no_member)?);
    let (shape, unit) = to_circle(args[2], args[3])?;
    Ok(Query { center, shape: Some(shape), unit, ..Query::default() })
}

/// The error for a center that is a member, if the member does not exist.
fn no_member() -> CommandError {
    CommandError::new("could not decode requested zset member")
}

impl<'a> Query<'a> {
    /// Parses an option about the form of the result, such as WITHDIST. Returns the words after it.
    fn parse_option<'w>(&mut self, form: Form, rest: &'w [&'a [u8]]) -> Result<&'w [&'a [u8]], CommandError> {
        let (option, rest) = rest.split_first().ok_or_else(CommandError::syntax)?;
        match (&*to_option(option), rest) {
            (name @ ("store" | "storedist"), [key, rest @ ..])
                if matches!(form, Form::Position { may_store: true } | Form::Member { may_store: true }) =>
            {
                (self.destination, self.stores_distances) = (Some(*key), name == "storedist");
                return Ok(rest);
            }
            ("storedist", _) if form == Form::Store => self.stores_distances = true,
            ("withdist", _) => self.with_distance = true,
            ("withhash", _) => self.with_hash = true,
            ("withcoord", _) => self.with_position = true,
            ("any", _) => self.is_any = true,
            ("asc", _) => self.is_ascending = Some(true),
            ("desc", _) => self.is_ascending = Some(false),
            ("count", [count, rest @ ..]) => {
                let count = to_usize(to_integer(count)?).filter(|count| *count > 0);
                self.count = Some(count.ok_or_else(|| CommandError::new("COUNT must be > 0"))?);
                return Ok(rest);
            }
            _ => return Err(CommandError::syntax()),
        }
        Ok(rest)
    }

    /// Parses an option of GEOSEARCH: one about the area, such as BYRADIUS, or about the form of the result.
    /// Returns the words after it.
    fn parse_search_option<'w>(
        &mut self,
        form: Form,
        set: Option<SortedSetRef<'_>>,
        version: ClusterVersion,
        rest: &'w [&'a [u8]],
    ) -> Result<&'w [&'a [u8]], CommandError> {
        let (option, arguments) = rest.split_first().ok_or_else(CommandError::syntax)?;
        match (&*to_option(option), arguments) {
            _ if self.polygon.is_some() => self.parse_option(form, rest),
            ("bypolygon", [count, rest @ ..])
                if version.has(Rule::Redis8Options) && self.center.is_none() && self.shape.is_none() =>
            {
                let (polygon, rest) = to_polygon(count, rest)?;
                let center = polygon.center();
                (self.center, self.shape, self.unit) = (Some(center), Some(polygon.circle(center)), 1.0);
                self.polygon = Some(polygon);
                Ok(rest)
            }
            ("frommember", [member, rest @ ..]) if self.is_around_member != Some(false) => {
                self.is_around_member = Some(true);
                let center =
                    set.map(|set| position_of(set, member, version).ok_or_else(no_member)).transpose()?;
                // If the key does not exist, nothing is found, so any position can be the center.
                self.center = center.or(Position::new(0.0, 0.0));
                Ok(rest)
            }
            ("fromlonlat", [longitude, latitude, rest @ ..]) if self.is_around_member != Some(true) => {
                self.is_around_member = Some(false);
                self.center = Some(to_position(longitude, latitude)?);
                Ok(rest)
            }
            ("byradius", [radius, unit, rest @ ..]) if !matches!(self.shape, Some(Shape::Box { .. })) => {
                let (shape, unit) = to_circle(radius, unit)?;
                (self.shape, self.unit) = (Some(shape), unit);
                Ok(rest)
            }
            ("bybox", [width, height, unit, rest @ ..])
                if !matches!(self.shape, Some(Shape::Circle { .. })) =>
            {
                let (shape, unit) = to_box(width, height, unit)?;
                (self.shape, self.unit) = (Some(shape), unit);
                Ok(rest)
            }
            _ => self.parse_option(form, rest),
        }
    }

    /// The ranks in the sorted set of the members in the area, and of some near it: one range for each
    /// geohash cell that the area touches.
    fn near(&self, set: SortedSetRef<'_>) -> Vec<Range<usize>> {
        let to_score = |hash: u64| Score::new(hash as f64).unwrap_or_default();
        let ranges = self.center.zip(self.shape).into_iter().flat_map(|(center, shape)| shape.ranges(center));
        let bounds =
            ranges.map(|it| (Bound::Included(to_score(it.start)), Bound::Excluded(to_score(it.end))));
        bounds.map(|(min, max)| set.positions_by_score(min, max)).collect()
    }

    /// The members in the area, in the requested order and number.
    fn find<'s>(&self, set: Option<SortedSetRef<'s>>) -> Vec<Found<'s>> {
        let (Some(set), Some(center), Some(shape)) = (set, self.center, self.shape) else {
            return Vec::new();
        };
        let near = self.near(set).into_iter().flat_map(|positions| set.range(positions));
        // The ranges also contain positions near the area. `Shape::distance` returns `None` for them.
        let inside = near.filter_map(|(member, score)| {
            Some((member, score, shape.distance(center, decode_score(score))?))
        });
        let inside = inside
            .filter(|(_, score, _)| self.polygon.as_ref().is_none_or(|it| it.contains(decode_score(*score))));
        let count = self.count.unwrap_or(usize::MAX);
        let mut found: Vec<Found<'s>> = inside.take(if self.is_any { count } else { usize::MAX }).collect();
        // With COUNT, the nearest members are returned, unless ANY is given.
        let default_order = (self.count.is_some() && !self.is_any).then_some(true);
        if let Some(is_ascending) = self.is_ascending.or(default_order) {
            found.sort_by(|(_, _, one), (_, _, other)| {
                let order = one.total_cmp(other);
                if is_ascending { order } else { order.reverse() }
            });
        }
        found.truncate(count);
        found
    }

    /// Whether the reply contains more about each member than its name.
    fn shows_more(&self) -> bool {
        self.with_distance || self.with_hash || self.with_position
    }

    /// A member in the reply: its name, or an array if the request asks for more about it.
    fn show(&self, (member, score, distance): Found<'_>) -> Value {
        let member = Value::bytes(member);
        if !self.shows_more() {
            return member;
        }
        let distance = self.with_distance.then(|| to_distance(distance, self.unit));
        #[expect(clippy::cast_possible_truncation, reason = "a geohash has 52 bits")]
        let hash = self.with_hash.then(|| Value::Integer(score.get() as i64));
        let position = self.with_position.then(|| coordinates(decode_score(score)));
        Value::Array([Some(member), distance, hash, position].into_iter().flatten().collect())
    }
}

/// The syntax of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// GEOSEARCH.
    Search,
    /// GEOSEARCHSTORE, which stores its result in its first argument.
    Store,
    /// GEORADIUS.
    Position { may_store: bool },
    /// GEORADIUSBYMEMBER.
    Member { may_store: bool },
}

/// Parses the arguments of a search. Returns the query, and the sorted set if it exists.
fn parse<'s, 'a>(
    store: &'s Keyspace,
    args: &Arguments<'a>,
    form: Form,
) -> Result<(Query<'a>, Option<SortedSetRef<'s>>), CommandError> {
    // As in Redis, a value of another type is reported before invalid arguments.
    let key_at = usize::from(form == Form::Store);
    let set = store.collection::<SortedSet>(&args.key(key_at)?)?;
    let (mut query, first) = match form {
        Form::Position { .. } => (around_position(args)?, 5),
        Form::Member { .. } => (around_member(set, args, store.version())?, 4),
        _ => (Query::default(), key_at + 1),
    };
    let (mut rest, is_geosearch) = (args.from(first), matches!(form, Form::Search | Form::Store));
    while !rest.is_empty() {
        rest = if is_geosearch {
            query.parse_search_option(form, set, store.version(), rest)?
        } else {
            query.parse_option(form, rest)?
        };
    }
    let one_of = |names: &str| {
        CommandError::new(&format!("exactly one of {names} can be specified for {}", args.command))
    };
    if query.shows_more() && (query.destination.is_some() || form == Form::Store) {
        let subject = if is_geosearch { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
        let text = format!("{subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options");
        return Err(CommandError::new(&text));
    }
    if is_geosearch && query.center.is_none() {
        return Err(one_of("FROMMEMBER or FROMLONLAT"));
    }
    if is_geosearch && query.shape.is_none() {
        return Err(one_of("BYRADIUS and BYBOX"));
    }
    if query.is_any && query.count.is_none() {
        return Err(CommandError::new("the ANY argument requires COUNT argument"));
    }
    Ok((query, set))
}

/// The estimated steps of a search, from the number of members near its area.
fn steps(store: &Keyspace, args: &Arguments<'_>, form: Form) -> Result<usize, CommandError> {
    let (query, set) = parse(store, args, form)?;
    let factor = 1 + query.polygon.as_ref().map_or(0, |polygon| polygon.0.len() / EDGES_PER_DISTANCE);
    Ok(set.map_or(0, |set| {
        query.near(set).iter().map(Range::len).sum::<usize>().saturating_mul(factor * work::BUILD)
    }))
}

/// Executes a search.
fn search(store: &Keyspace, args: &Arguments<'_>, form: Form) -> Outcome {
    let (query, set) = parse(store, args, form)?;
    let found = query.find(set);
    reply(found.into_iter().map(|found| query.show(found))).map(Value::Array)
}

/// `GEOSEARCHSTORE destination key option ...`
fn search_and_store(store: &mut Keyspace, args: &Arguments<'_>) -> Outcome {
    let destination = args.key(0)?;
    let (query, set) = parse(store, args, Form::Store)?;
    let found = query.find(set);
    let result = SortedSet::of_members(found.iter().map(|(member, hash, distance)| {
        let distance = Score::new(distance / query.unit).unwrap_or_default();
        (*member, if query.stores_distances { distance } else { *hash })
    }));
    let count = found.len();
    replace(store, destination, result, args.command.trim_start_matches('_'));
    Ok(Value::count(count))
}

/// For GEORADIUS and GEORADIUSBYMEMBER with the option STORE or STOREDIST: the arguments of
/// [`GEORADIUS_STORE`], which replaces them. `None` for all other commands, and if an argument is not valid:
/// then GEORADIUS returns the error.
pub(crate) fn storing<'a>(command: &Command, arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    storing_arguments(command.properties.store_option?, arguments)
}

/// The part of [`storing`] that is only needed for commands about positions. It is not inlined.
fn storing_arguments<'a>(first_option: i64, arguments: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
    let is_store = |word: &&[u8]| matches!(&*to_option(word), "store" | "storedist");
    if !arguments.iter().any(is_store) {
        return None;
    }
    let (center, rest) = match (first_option, arguments) {
        (AFTER_POSITION, [_, longitude, latitude, rest @ ..]) => {
            to_position(longitude, latitude).ok()?;
            (vec![&b"fromlonlat"[..], longitude, latitude], rest)
        }
        (AFTER_MEMBER, [_, member, rest @ ..]) => (vec![&b"frommember"[..], member], rest),
        _ => return None,
    };
    let [radius, unit, options @ ..] = rest else { return None };
    to_circle(radius, unit).ok()?;
    let (mut query, mut others, mut rest) = (Query::default(), Vec::new(), options);
    while !rest.is_empty() {
        let destination = query.destination.take();
        let next = query.parse_option(Form::Position { may_store: true }, rest).ok()?;
        if query.destination.is_none() {
            query.destination = destination;
            others.extend_from_slice(&rest[..rest.len() - next.len()]);
        }
        rest = next;
    }
    let destination = query.destination.filter(|_| !query.shows_more())?;
    let distance = query.stores_distances.then_some(&b"storedist"[..]);
    let words = [vec![destination, arguments[0]], center, vec![b"byradius", radius, unit], others];
    Some(words.into_iter().flatten().chain(distance).collect())
}
