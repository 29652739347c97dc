//! Reads the reply to INFO.

/// Parses a field of INFO like `db1:keys=3,expires=0`. Returns the number of the database and its size.
pub fn parse_database<'a>(name: &'a str, text: &str) -> Option<(&'a str, u64)> {
    let keys = text.strip_prefix("keys=")?.split(',').next()?;
    Some((name.strip_prefix("db")?, keys.parse().ok()?))
}
