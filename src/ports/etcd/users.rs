//! The part of the Auth service that reads: users and their permissions.
//!
//! Quorate has no roles. To etcd clients, each user has one role with its own name.

use quorate_commands::{AuthenticatedUser, Batch};
use quorate_store::{KeyPattern, Value};

use super::failure::{FAILED_PRECONDITION, Failure};
use super::message::{Encoding, Fields, Object};
use crate::handler::Handler;

impl Handler<'_> {
    /// The answer to a request for users or roles. `None` if `path` is another path.
    pub(super) fn answer_about_users(
        &self,
        path: &str,
        fields: Fields<'_>,
        form: Encoding,
        user: Option<&AuthenticatedUser>,
    ) -> Option<Result<Object, Failure>> {
        let users = self.cluster.store().users();
        let response = form.object().message(("header", 1), self.header(form, self.etcd_revision()));
        let found = |field| {
            let name = fields.text(field)?;
            let kind = if path.starts_with("/auth/user") { "user" } else { "role" };
            let missing = || Failure::new(FAILED_PRECONDITION, format!("etcdserver: {kind} name not found"));
            users.get(name).map(|user| (name, user)).ok_or_else(missing)
        };
        let answer = match path {
            "/auth/status" => {
                let revision = users.revision();
                return Some(Ok(response
                    .flag(("enabled", 2), !users.needs_no_password())
                    .number(("authRevision", 3), revision)));
            }
            "/auth/user/list" | "/auth/role/list" => {
                let field = if path == "/auth/user/list" { "users" } else { "roles" };
                // The user `default` of a cluster without users is not a user for etcd clients.
                let names = users.iter().map(|(name, _)| name).filter(|_| !users.is_open());
                Ok(response.texts((field, 2), names))
            }
            "/auth/user/get" => found(("name", 1)).map(|(name, _)| response.texts(("roles", 2), [name])),
            "/auth/role/get" => found(("role", 1)).map(|(_, user)| {
                let keys = user.all_permissions().flat_map(|permissions| &permissions.keys);
                response.messages(("perm", 2), keys.map(|pattern| permission(form, pattern)))
            }),
            _ => return None,
        };
        // Like in etcd, users may see their own permissions.
        let wanted = fields.text(if path == "/auth/user/get" { ("name", 1) } else { ("role", 1) });
        if path.ends_with("/get") && user.is_some_and(|user| wanted == Ok(&*user.name)) {
            return Some(answer);
        }
        Some(self.check_may_list_users(user).and(answer))
    }

    /// Checks that the user has the permission for the command `ACL USERS`.
    fn check_may_list_users(&self, user: Option<&AuthenticatedUser>) -> Result<(), Failure> {
        let mut batch = Batch::default();
        batch.set_user(user.map(AuthenticatedUser::id));
        batch.add(&["acl|users"]);
        let command = batch.commands().next().expect("it was just added");
        match quorate_commands::read(self.cluster.store(), &command) {
            Value::Error(error) => Err(Failure::of_reply(&error)),
            _ => Ok(()),
        }
    }
}

/// A key pattern as a permission of etcd, which has a range of keys. If the pattern is not a prefix, the
/// range contains all keys with the same beginning.
fn permission(form: Encoding, keys: &KeyPattern) -> Object {
    let is_special = |byte: &u8| b"*?[\\".contains(byte);
    let start = keys.pattern.split(is_special).next().unwrap_or_default();
    let mut end = start.to_vec();
    while end.pop_if(|last| *last == 0xff).is_some() {}
    match end.last_mut() {
        _ if start.len() == keys.pattern.len() => end.clear(),
        Some(last) => *last += 1,
        None => end = vec![0],
    }
    let (name, number) = match (keys.is_readable, keys.is_writable) {
        (true, true) => ("READWRITE", 2),
        (false, true) => ("WRITE", 1),
        _ => ("READ", 0),
    };
    let start = if start.is_empty() { &[0] } else { start };
    form.object().choice(("permType", 1), name, number).bytes(("key", 2), start).bytes(("range_end", 3), &end)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn key_patterns_become_ranges() {
        for (pattern, key, end) in
            [("ab*", "YWI=", json!("YWM=")), ("a", "YQ==", Json::Null), ("*", "AA==", json!("AA=="))]
        {
            let keys = KeyPattern { is_readable: true, is_writable: true, pattern: pattern.into() };
            let found = Json::from(permission(Encoding::Json, &keys));
            assert_eq!((&found["key"], &found["range_end"]), (&json!(key), &end), "{pattern}");
            assert_eq!(found["permType"], "READWRITE");
        }
    }
}
