//! The pages of the HTTP port, and who may read them.
//!
//! `/livez` and `/readyz` are for everyone: they reveal only whether the node works. Everything else follows
//! the rules of the client port: without a password only clients of this machine are served, and with users a
//! client needs the permission for INFO, that for SLOWLOG to see slow commands, and that for XINFO GROUPS on
//! a stream to see that stream.
//!
//! Unlike the client port, this node checks the password by itself, because monitoring matters most when
//! there is no leader. Like INFO, a request waits at the barrier only for a moment. So a node that is cut off
//! accepts a removed password until it is connected again.

use std::convert::identity;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use quorate_base::time::Now;
use quorate_commands::{Access, NodeInfo, Rejection};
use quorate_group::{CatchUp, ClusterView, Duty};
use quorate_store::{DEFAULT_USER, UserId};
use quorate_wire::http::{Request, Response, Status};

use crate::connections::Caller;
use crate::dashboard::{Dashboard, PAGE, check};

/// Header with which a browser asks for a user and a password.
const AUTHENTICATE: &str = "WWW-Authenticate: Basic realm=\"quorate\", charset=\"UTF-8\"\r\n";

/// The response to a request to the HTTP port. `None`: the request waits at the barrier.
pub(crate) fn respond(
    now: Now,
    Caller { request, id, is_local, barrier }: Caller<'_>,
    dashboard: &mut Dashboard,
    cluster: &mut ClusterView<'_>,
) -> Option<Response> {
    if !["/livez", "/readyz"].contains(&request.path) && barrier.passed(CatchUp::Brief).is_none() {
        cluster.wait_at(now, id, barrier, CatchUp::Brief);
    }
    (!barrier.is_waiting()).then(|| page(now, request, is_local, dashboard, cluster))
}

fn page(
    now: Now,
    request: Request<'_>,
    is_local: bool,
    dashboard: &mut Dashboard,
    cluster: &mut ClusterView<'_>,
) -> Response {
    if !["GET", "HEAD"].contains(&request.method) {
        return Response::text(Status::MethodNotAllowed, "use GET");
    }
    match request.path {
        "/livez" => return Response::text(Status::Ok, "ok"),
        "/readyz" => {
            return match cluster.obstacle(Duty::BeReady) {
                None => Response::text(Status::Ok, "ok"),
                Some(obstacle) => Response::text(Status::Unavailable, obstacle.reason()),
            };
        }
        _ => {}
    }
    let info = cluster.info(now);
    let user = match authorize(&request, is_local, &info, cluster) {
        Ok(user) => user,
        Err(response) => return response,
    };
    match request.path {
        "/" => PAGE,
        "/cluster.json" => dashboard.respond(now, &info, access(&info, user.as_ref()), cluster),
        "/metrics" => crate::metrics::response(&info),
        _ => Response::text(Status::NotFound, "unknown path; use /, /livez, /readyz or /metrics"),
    }
}

/// The metrics, for a client of the etcd port: etcd has them at the same port as the keys.
pub fn metrics(now: Now, request: &Request<'_>, is_local: bool, cluster: &ClusterView<'_>) -> Response {
    let info = cluster.info(now);
    authorize(request, is_local, &info, cluster).map_or_else(identity, |_| crate::metrics::response(&info))
}

/// Checks that a client may see the state of this node. Returns its user, or `None` if it needs no
/// password and has sent none. An error is the response for the client.
fn authorize(
    request: &Request<'_>,
    is_local: bool,
    info: &NodeInfo,
    cluster: &ClusterView<'_>,
) -> Result<Option<Authenticated>, Response> {
    let needs_password = || Response {
        headers: AUTHENTICATE,
        ..Response::text(Status::Unauthorized, "a user and its password are required")
    };
    // A browser on this machine could send requests of a malicious website, whose host name leads to this
    // port (DNS rebinding). So other host names than `localhost` are rejected.
    if cluster.is_protected() && (info.awaits_password || info.needs_no_password()) {
        let reason = match (is_local, request.is_safe_from_rebinding()) {
            (true, true) => None,
            (false, _) => Some("only clients of this machine are served"),
            (true, false) => Some("use 127.0.0.1 or localhost instead of another name"),
        };
        if let Some(reason) = reason {
            let text = format!("without a password, {reason} (setting protected-mode)");
            return Err(Response::text(Status::Forbidden, &text));
        }
    }
    let user = match request.authorization {
        Some(credentials) => Some(find_user(credentials, info).ok_or_else(|| {
            info.statistics.borrow_mut().reject(Rejection::WrongPassword);
            needs_password()
        })?),
        None if !info.needs_no_password() => return Err(needs_password()),
        None => None,
    };
    check(access(info, user.as_ref()), &[b"info"])
        .map_err(|error| Response::text(Status::Forbidden, &error.0))?;
    Ok(user)
}

/// The name of a user, and the revision at which it was created.
type Authenticated = (String, u64);

/// The data with which the permissions of a user are checked.
fn access<'a>(info: &'a NodeInfo, user: Option<&'a Authenticated>) -> Access<'a> {
    Access { users: &info.users, user: user.map(|(name, created)| UserId { name, created: *created }) }
}

/// Checks credentials of HTTP Basic authentication, and returns their user. All credentials are rejected
/// until the first password is replicated, because the user `default` would accept any password.
fn find_user(credentials: &str, info: &NodeInfo) -> Option<Authenticated> {
    let (scheme, encoded) = credentials.split_once(' ')?;
    let decoded =
        BASE64_STANDARD.decode(encoded.trim()).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    let (name, password) = std::str::from_utf8(&decoded).ok()?.split_once(':')?;
    let name = if name.is_empty() { DEFAULT_USER } else { name };
    let user = info.users.get(name).filter(|user| user.is_enabled && !info.awaits_password)?;
    let hash = quorate_commands::hash_password(password.as_bytes());
    user.accepts(&hash).then(|| (name.to_owned(), user.created))
}
