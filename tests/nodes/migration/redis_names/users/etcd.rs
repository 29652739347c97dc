//! What a restart of `redis-server` does to the users, the roles and the authentication of the etcd API.

use serde_json::{Value, json};

use super::super::rdb;
use super::{Reply, Server, Volume, accepts, read, send, start};
use crate::http_client::Connection;

fn start_with_etcd(volume: &Volume, options: &str) -> Server {
    start(volume, &format!("{options} QUORATE_ETCD=tcp:127.0.0.1:0"))
}

/// Sends a request as a user with the password `x`, and returns its status.
fn call(volume: &Volume, user: &str, path: &str, request: &Value) -> u16 {
    let log = volume.log();
    let address = log.split("the etcd API at tcp:127.0.0.1:").nth(1);
    let port = address.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    let mut connection = Connection::open(port.expect("the port is logged"), true);

    let (_, login) = connection.call("/v3/auth/authenticate", &json!({"name": user, "password": "x"}));
    let header = login["token"].as_str().map(|it| format!("Authorization: {it}\r\n")).unwrap_or_default();
    connection.exchange(&format!("/v3/{path}"), &header, request.to_string().as_bytes()).0
}

/// Adds `root`, and the user `app`, who may read the key `a`.
fn add_users(volume: &Volume, user: &str) {
    for (path, request) in [
        ("user/add", json!({"name": "root", "password": "x"})),
        ("user/grant", json!({"user": "root", "role": "root"})),
        ("role/add", json!({"name": "r"})),
        ("role/grant", json!({"name": "r", "perm": {"permType": "READ", "key": "YQ=="}})),
        ("user/add", json!({"name": "app", "password": "x"})),
        ("user/grant", json!({"user": "app", "role": "r"})),
        ("enable", json!({})),
    ] {
        assert_eq!(call(volume, user, &format!("auth/{path}"), &request), 200, "{path}");
    }
}

fn check_permissions(volume: &Volume) {
    let key = json!({"key": "YQ=="});
    assert_eq!(call(volume, "", "kv/range", &key), 400, "{}", volume.log());
    assert_eq!(call(volume, "app", "kv/range", &key), 200);
    assert_eq!(call(volume, "app", "kv/put", &key), 403);
    assert_eq!(call(volume, "root", "kv/put", &key), 200);
    assert!(send(volume, &["GET a"]).is_error("NOAUTH"));
}

#[test]
fn authentication_stays_enabled_until_it_is_disabled() {
    let volume = &Volume::new("redis-etcd-auth");
    let mut server = start_with_etcd(volume, "");
    add_users(volume, "");
    assert_eq!(call(volume, "root", "auth/user/add", &json!({"name": "idle", "password": "x"})), 200);

    for options in ["", "--user default on nopass ~* +@all -keys --maxmemory 1gb", ""] {
        drop(server);
        server = start_with_etcd(volume, options);
        check_permissions(volume);
        assert!(accepts(volume, "idle x") && !volume.log().contains("is removed"), "{}", volume.log());
    }

    assert_eq!(call(volume, "root", "auth/disable", &json!({})), 200);
    drop(server);
    let _server = start_with_etcd(volume, "");
    assert_eq!(send(volume, &["GET a"]), Reply::Nil);
    assert_eq!(call(volume, "", "auth/enable", &json!({})), 200);
    check_permissions(volume);
}

#[test]
fn users_with_roles_stay_until_their_saved_lines_are_deleted() {
    let volume = &Volume::new("redis-etcd-users");
    volume.write("redis.conf", "requirepass x");
    let server = start_with_etcd(volume, "redis.conf");
    add_users(volume, "default");
    drop(server);

    let server = start_with_etcd(volume, "redis.conf");
    check_permissions(volume);
    assert_eq!(send(volume, &["AUTH x", "CONFIG REWRITE"]), Reply::ok());
    drop(server);

    volume.write("redis.conf", read(volume, "redis.conf").replace("user root", "# user root"));
    let _server = start_with_etcd(volume, "redis.conf");
    assert_eq!(["root x", "app x"].map(|it| accepts(volume, it)), [false, true]);
}

#[test]
fn a_restore_warns_that_it_has_no_users() {
    let volume = &Volume::new("redis-etcd-restore");
    let mut server = start(volume, "");
    assert_eq!(volume.cli("shutdown").0, 0);
    assert!(server.0.wait().expect("it was started").success());

    volume.write("dump.rdb", rdb(0, "backup"));
    let _server = start(volume, "");
    assert!(volume.log().contains("WARN only the users of the configuration remain"), "{}", volume.log());
}
