//! The URL in `quorate cli -u`. Unlike an address, it can contain a user, a password and a database.

/// The parts of `redis://[[USER:]PASSWORD@]HOST[:PORT][/DATABASE]`.
#[derive(Clone, Default)]
pub(super) struct RedisUrl {
    pub(super) is_tls: bool,
    pub(super) user: Option<String>,
    pub(super) password: Option<Vec<u8>>,
    /// `HOST:PORT`.
    pub(super) endpoint: String,
    pub(super) database: Option<String>,
}

impl RedisUrl {
    /// Errors do not quote the text, because of the password.
    pub(super) fn parse(text: &str) -> Result<RedisUrl, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let is_tls = match scheme.to_ascii_lowercase().as_str() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err("the URL in -u must begin with redis:// or rediss://".to_owned()),
        };
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let user = String::from_utf8(decode(user)?).map_err(|_| "the user in -u is not UTF-8")?;
        let (endpoint, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = match endpoint.rsplit_once(':') {
            Some((host, port)) if !endpoint.ends_with(']') => (host, port),
            _ => (endpoint, "6379"),
        };
        if port.parse::<u16>().is_err() || !database.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err("the port and the database in -u must be numbers".to_owned());
        }
        Ok(RedisUrl {
            is_tls,
            user: Some(user).filter(|user| !user.is_empty()),
            password: Some(decode(password)?).filter(|password| !password.is_empty()),
            endpoint: format!("{}:{port}", if host.is_empty() { "127.0.0.1" } else { host }),
            database: Some(database.to_owned()).filter(|database| !database.is_empty()),
        })
    }
}

/// Replaces each `%HH` by its byte.
fn decode(text: &str) -> Result<Vec<u8>, String> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let digits = part.get(..2).filter(|digits| !digits.starts_with('+'));
        let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
        bytes.push(byte.ok_or("a % in the user or password of -u must be written as %25")?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_parts_are_found() {
        let url = RedisUrl::parse("rediss://me:a%2Fb:@c@[::1]:7000/3").unwrap();
        assert_eq!((url.is_tls, url.user.as_deref(), url.database.as_deref()), (true, Some("me"), Some("3")));
        assert_eq!((url.password.as_deref(), &*url.endpoint), (Some(&b"a/b:@c"[..]), "[::1]:7000"));
        let url = RedisUrl::parse("redis://secret@[::1]").unwrap();
        assert_eq!((url.user, url.password, &*url.endpoint), (None, Some("secret".into()), "[::1]:6379"));
    }

    #[test]
    fn errors_hide_the_password() {
        for text in ["http://secret@a", "redis://secret%@a", "redis://me:secret", "redis://secret@a/x"] {
            assert!(!RedisUrl::parse(text).err().expect(text).contains("secret"));
        }
    }
}
