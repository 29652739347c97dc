//! The calls of the Auth service that read or change users and [`Roles`].

use quorate_commands::etcd::{AuthChange, EtcdError, Roles};
use quorate_commands::{AuthenticatedUser, Batch, hash_password};
use quorate_store::{KeyPattern, Rule, Value};

use super::failure::{FAILED_PRECONDITION, Failure, INVALID_ARGUMENT, UNIMPLEMENTED};
use super::message::{Encoding, Fields, Object};
use super::requests::key_range;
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
        let roles = Roles(users);
        let missing = |kind| Failure::new(FAILED_PRECONDITION, format!("etcdserver: {kind} name not found"));
        let answer = match path {
            "/auth/status" => {
                let revision = users.revision();
                return Some(Ok(response
                    .flag(("enabled", 2), !users.needs_no_password())
                    .number(("authRevision", 3), revision)));
            }
            "/auth/user/list" => Ok(response.texts(("users", 2), roles.user_names())),
            "/auth/role/list" => Ok(response.texts(("roles", 2), roles.names())),
            "/auth/user/get" => fields.text(("name", 1)).and_then(|name| {
                Ok(response.texts(("roles", 2), roles.of_user(name).ok_or_else(|| missing("user"))?))
            }),
            "/auth/role/get" => fields.text(("role", 1)).and_then(|role| {
                let keys = roles.keys(role).ok_or_else(|| missing("role"))?;
                Ok(response.messages(("perm", 2), keys.into_iter().map(|keys| permission(form, keys))))
            }),
            _ => return None,
        };
        // Like in etcd, users may see their own permissions.
        let is_own = user.is_some_and(|user| match path {
            "/auth/user/get" => fields.text(("name", 1)) == Ok(&*user.name),
            "/auth/role/get" => {
                roles.of_user(&user.name).into_iter().flatten().any(|it| fields.text(("role", 1)) == Ok(it))
            }
            _ => false,
        });
        Some(if is_own { answer } else { self.check_may_list_users(user).and(answer) })
    }

    /// The command for a request that changes users or roles. `None` if `path` is another path.
    pub(super) fn change_of_users(
        &self,
        path: &str,
        fields: Fields<'_>,
        user: Option<&AuthenticatedUser>,
    ) -> Result<Option<Batch>, Failure> {
        let Some((name_field, change)) = parse_change(path, fields)? else { return Ok(None) };
        if !self.cluster.store().version().has(Rule::EtcdRoles) {
            let text = "this call needs cluster version 8; until then, use 'quorate cli acl setuser'";
            return Err(Failure::new(UNIMPLEMENTED, text));
        }
        let mut batch = Batch::default();
        batch.set_user(user.map(AuthenticatedUser::id));
        change.add_to(fields.text((name_field, 1))?, &mut batch).map_err(|_| EtcdError::RequestTooLarge)?;
        Ok(Some(batch))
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

/// The field that names the user or the role, and the change. `None` if `path` is another path.
fn parse_change(path: &str, fields: Fields<'_>) -> Result<Option<(&'static str, AuthChange)>, Failure> {
    let password = |number_of_hash| {
        if !fields.text(("hashedPassword", number_of_hash))?.is_empty() {
            return Err(Failure::new(INVALID_ARGUMENT, "etcdserver: hashed passwords are not supported"));
        }
        match fields.text(("password", 2))? {
            // Everyone could log in, only because a variable of a script was not set.
            "" => Err(Failure::new(INVALID_ARGUMENT, "etcdserver: password is empty")),
            password => Ok(hash_password(password.as_bytes())),
        }
    };
    Ok(Some(match path {
        "/auth/enable" => ("name", AuthChange::Enable),
        "/auth/disable" => ("name", AuthChange::Disable),
        "/auth/user/add" => match fields.message(("options", 3))? {
            Some(options) if options.flag(("no_password", 1))? => ("name", AuthChange::AddUser(None)),
            _ => ("name", AuthChange::AddUser(Some(password(4)?))),
        },
        "/auth/user/delete" => ("name", AuthChange::DeleteUser),
        "/auth/user/changepw" => ("name", AuthChange::ChangePassword(password(3)?)),
        "/auth/user/grant" => ("user", AuthChange::GrantRole(fields.text(("role", 2))?.into())),
        "/auth/user/revoke" => ("name", AuthChange::RevokeRole(fields.text(("role", 2))?.into())),
        "/auth/role/add" => ("name", AuthChange::AddRole),
        "/auth/role/delete" => ("role", AuthChange::DeleteRole),
        "/auth/role/grant" => {
            let missing = || Failure::new(INVALID_ARGUMENT, "etcdserver: permission not given");
            let permission = fields.message(("perm", 2))?.ok_or_else(missing)?;
            let kind = permission.choice(("permType", 1), &["READ", "WRITE", "READWRITE"])?;
            let range = key_range(permission, 2, 3)?;
            ("name", AuthChange::GrantPermission { range, is_readable: kind != 1, is_writable: kind != 0 })
        }
        "/auth/role/revoke" => ("role", AuthChange::RevokePermission(key_range(fields, 2, 3)?)),
        _ => return Ok(None),
    }))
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
