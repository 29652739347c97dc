//! Types of settings: parsing, printing, and the description of the valid range.

use std::ops::RangeInclusive;
use std::path::PathBuf;

use quorate_base::limits::REPLICAS_MAX;
use quorate_base::time::Span;
use quorate_base::units::{ShortSuffix, parse_milliseconds, parse_size};
use quorate_console::path;
use quorate_net::{ADDRESS_FORMS, Address, ClientCertificates, Url, quote_address};
use quorate_node::ListenerRole;
use quorate_raft::NodeId;
use quorate_runtime::Placement;
use quorate_store::EvictionPolicy;
use serde_json::json;

use super::Settings;

/// Maximum number of listen addresses of one kind.
const LISTENERS_MAX: usize = 16;

/// Returns the field that stores the value of a setting.
type Field<T> = fn(&mut Settings) -> &mut T;

/// The type and range of a setting, and the field that stores its value.
pub(super) enum Value {
    /// `true` or `false`. The flag alone means `true`.
    Switch(Field<bool>),
    /// A whole number in this unit and range.
    Number(Unit, RangeInclusive<u64>, fn(&mut Settings) -> &mut dyn Number),
    /// Text with its placeholder in the help text and its maximum length in bytes.
    Text(&'static str, usize, Field<String>),
    /// The path of a file; empty if there is none.
    File(Field<PathBuf>),
    Placement(Field<Placement>),
    EvictionPolicy(Field<EvictionPolicy>),
    ClientCertificates(Field<ClientCertificates>),
    /// Listen addresses, separated by commas. Those for HTTP are optional, so the list can be empty.
    Addresses(Url, Field<Vec<Address>>),
    /// The same for clients. Each address can begin with `ROLE=`.
    ClientAddresses,
    /// `ID=ADDRESS` of each node, separated by commas.
    Peers(Field<Vec<(NodeId, Address)>>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    /// A plain number.
    One,
    Milliseconds,
    Bytes,
    /// Permissions of a file.
    Octal,
}

impl Value {
    /// Whether the flag can be repeated.
    pub(super) fn is_list(&self) -> bool {
        matches!(self, Value::Addresses(..) | Value::ClientAddresses | Value::Peers(_))
    }

    /// Whether the setting can be empty. Then there is no file, or no address.
    pub(super) fn can_be_empty(&self) -> bool {
        matches!(self, Value::File(_) | Value::Addresses(Url::Http, _))
    }

    /// Parses `text` and stores the value in its field. The error is the invalid part of `text`, quoted.
    pub(super) fn parse(&self, text: &str, settings: &mut Settings) -> Result<(), String> {
        let invalid = || format!("{text:?}");
        let name = text.trim().to_ascii_lowercase();
        match self {
            Value::Switch(field) => *field(settings) = name.parse().map_err(|_| invalid())?,
            Value::Number(unit, range, field) => {
                let number = unit.parse(text).filter(|number| range.contains(number));
                field(settings).set(number.ok_or_else(invalid)?);
            }
            Value::Text(_, bytes_max, field) => {
                let valid = Some(text).filter(|text| (1..=*bytes_max).contains(&text.len()));
                *field(settings) = valid.ok_or_else(invalid)?.to_owned();
            }
            Value::File(field) => *field(settings) = path(text),
            Value::Placement(field) => *field(settings) = Placement::named(&name).ok_or_else(invalid)?,
            Value::EvictionPolicy(field) => {
                *field(settings) = EvictionPolicy::named(&name).ok_or_else(invalid)?;
            }
            Value::ClientCertificates(field) => {
                *field(settings) = ClientCertificates::named(&name).ok_or_else(invalid)?;
            }
            Value::Addresses(..) if name.is_empty() && self.can_be_empty() => {}
            Value::Addresses(url, field) => {
                let parse = |text| parse_address(text, *url);
                let addresses = text.split(',').map(parse).collect::<Result<Vec<_>, _>>()?;
                let valid = Some(addresses).filter(|addresses| addresses.len() <= LISTENERS_MAX);
                *field(settings) = valid.ok_or_else(invalid)?;
            }
            Value::ClientAddresses => {
                let listeners = text.split(',').map(parse_with_role).collect::<Result<Vec<_>, _>>()?;
                let valid = Some(listeners).filter(|listeners| listeners.len() <= LISTENERS_MAX);
                (settings.client, settings.client_roles) = valid.ok_or_else(invalid)?.into_iter().unzip();
            }
            Value::Peers(field) => *field(settings) = parse_peers(text)?,
        }
        Ok(())
    }

    /// The value in TOML. JSON's texts and arrays are valid TOML.
    pub(super) fn to_toml(&self, settings: &mut Settings) -> String {
        let value = match self {
            Value::Switch(field) => json!(field(settings)),
            Value::Number(Unit::Octal, _, field) => json!(format!("{:o}", field(settings).get())),
            Value::Number(_, _, field) => json!(field(settings).get()),
            Value::Text(_, _, field) => json!(field(settings)),
            Value::File(field) => json!(field(settings)),
            Value::Placement(field) => json!(field(settings).name()),
            Value::EvictionPolicy(field) => json!(field(settings).name()),
            Value::ClientCertificates(field) => json!(field(settings).name()),
            Value::Addresses(_, field) => field(settings).iter().map(Address::to_string).collect(),
            Value::ClientAddresses => {
                let prefix =
                    |role: ListenerRole| role.name().map(|name| format!("{name}=")).unwrap_or_default();
                settings
                    .client_listeners()
                    .map(|(address, role)| format!("{}{address}", prefix(role)))
                    .collect()
            }
            Value::Peers(field) => {
                field(settings).iter().map(|(id, address)| format!("{}={address}", id.0)).collect()
            }
        };
        value.to_string()
    }

    /// The valid values, for errors and documentation.
    pub(super) fn range(&self) -> String {
        match self {
            Value::Switch(_) => "true or false".to_owned(),
            Value::Number(unit, range, _) => match unit {
                Unit::One => format!("{} to {}", range.start(), range.end()),
                Unit::Milliseconds => format!("{} to {} ms", range.start(), range.end()),
                Unit::Bytes => format!("{} to {} bytes", short(*range.start()), short(*range.end())),
                Unit::Octal => format!("{:o} to {:o}, octal", range.start(), range.end()),
            },
            Value::Text(_, bytes_max, _) => format!("a text of 1 to {bytes_max} bytes"),
            Value::File(_) => "the path of a file".to_owned(),
            Value::Placement(_) => "split or fused".to_owned(),
            Value::EvictionPolicy(_) => {
                let [names @ .., last] = EvictionPolicy::ALL.map(EvictionPolicy::name);
                format!("{} or {last}", names.join(", "))
            }
            Value::ClientCertificates(_) => "none, optional or required".to_owned(),
            Value::Addresses(..) if self.can_be_empty() => format!("up to {LISTENERS_MAX} addresses"),
            Value::Addresses(..) | Value::ClientAddresses => format!("1 to {LISTENERS_MAX} addresses"),
            Value::Peers(_) => format!("ID=ADDRESS of 1 to {REPLICAS_MAX} nodes, each id once"),
        }
    }

    /// The placeholder for the value in the help text.
    pub(super) fn placeholder(&self) -> &'static str {
        match self {
            Value::Switch(_) => "BOOL",
            Value::Number(Unit::One, ..) => "N",
            Value::Number(Unit::Milliseconds, ..) => "MS",
            Value::Number(Unit::Bytes, ..) => "BYTES",
            Value::Number(Unit::Octal, ..) => "MODE",
            Value::Text(placeholder, ..) => placeholder,
            Value::File(_) => "FILE",
            Value::Placement(_) | Value::EvictionPolicy(_) | Value::ClientCertificates(_) => "NAME",
            Value::Addresses(..) | Value::ClientAddresses => "ADDRESS,...",
            Value::Peers(_) => "ID=ADDRESS,...",
        }
    }
}

/// Short suffixes of sizes, and the powers of two that they stand for.
const SUFFIXES: [(char, u32); 3] = [('g', 30), ('m', 20), ('k', 10)];

impl Unit {
    fn parse(self, text: &str) -> Option<u64> {
        let text = text.trim();
        match self {
            // `parse` would also accept a plus sign.
            Unit::One => text.parse().ok().filter(|_| !text.starts_with('+')),
            Unit::Milliseconds => parse_milliseconds(text),
            Unit::Bytes => parse_size(text, ShortSuffix::Binary),
            // TOML writes octal numbers with `0o`.
            Unit::Octal => {
                let digits = text.strip_prefix("0o").unwrap_or(text);
                u64::from_str_radix(digits, 8).ok().filter(|_| !digits.starts_with('+'))
            }
        }
    }
}

/// A size in bytes, with a suffix if possible: `64m` instead of `67108864`.
fn short(bytes: u64) -> String {
    let is_multiple = |(_, power): &(char, u32)| bytes > 0 && bytes.is_multiple_of(1 << power);
    let suffix = SUFFIXES.into_iter().find(is_multiple);
    suffix.map_or_else(|| bytes.to_string(), |(suffix, power)| format!("{}{suffix}", bytes >> power))
}

/// Parses an address. [`Settings::resolve_own_addresses`] looks up its host if necessary.
fn parse_address(text: &str, url: Url) -> Result<Address, String> {
    let invalid = |reason| format!("{} ({reason}; {ADDRESS_FORMS})", quote_address(text.trim()));
    Address::parse_only(text, url).map_err(invalid)
}

/// Parses `[ROLE=]ADDRESS`.
fn parse_with_role(text: &str) -> Result<(Address, ListenerRole), String> {
    // The path of a Unix socket can contain `=`, too.
    let prefixed = text.split_once('=').filter(|(name, _)| !name.contains([':', '/']));
    let Some((name, address)) = prefixed else {
        return Ok((parse_address(text, Url::Redis)?, ListenerRole::Mixed));
    };
    match ListenerRole::NAMED.into_iter().find(|(known, _)| name.trim().eq_ignore_ascii_case(known)) {
        Some((_, role)) => Ok((parse_address(address, Url::Redis)?, role)),
        None if !address.contains(':') => Ok((parse_address(text, Url::Redis)?, ListenerRole::Mixed)),
        None => Err(format!("{} (the roles are single, sentinel and cluster)", quote_address(text.trim()))),
    }
}

fn parse_peers(text: &str) -> Result<Vec<(NodeId, Address)>, String> {
    let mut peers = Vec::new();
    for entry in text.split(',').map(str::trim) {
        let invalid = || format!("{entry:?}");
        let (id, address) = entry.split_once('=').ok_or_else(invalid)?;
        let id = Unit::One.parse(id).filter(|id| *id < u64::from(u16::MAX)).ok_or_else(invalid)?;
        let id = NodeId(u16::try_from(id).expect("it is less than the maximum"));
        if peers.iter().any(|(peer, _)| *peer == id) || peers.len() == REPLICAS_MAX {
            return Err(invalid());
        }
        peers.push((id, parse_address(address, Url::Peer)?));
    }
    peers.sort_by_key(|(id, _)| *id);
    Ok(peers)
}

/// A field of [`Settings`] that contains a whole number. The range of the setting must fit the type of the
/// field; otherwise `set` panics.
pub(super) trait Number {
    fn get(&self) -> u64;
    fn set(&mut self, number: u64);
}

trait Integer: Copy + TryFrom<u64> + TryInto<u64> {}

impl Integer for u16 {}
impl Integer for u32 {}
impl Integer for u64 {}
impl Integer for usize {}

impl<T: Integer> Number for T {
    fn get(&self) -> u64 {
        (*self).try_into().ok().expect("a setting is a non-negative 64-bit number")
    }

    fn set(&mut self, number: u64) {
        *self = number.try_into().ok().expect("the range fits the type");
    }
}

impl Number for Span {
    fn get(&self) -> u64 {
        self.0 / 1_000
    }

    fn set(&mut self, milliseconds: u64) {
        *self = Span::milliseconds(milliseconds);
    }
}
