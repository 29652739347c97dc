//! What gRPC adds to HTTP/2: the paths of the calls, the frames of messages, and the texts of errors.

use super::failure::{Failure, INTERNAL, RESOURCE_EXHAUSTED, UNIMPLEMENTED};

/// By how much a message can exceed the limit for a request, in bytes, as in etcd.
const OVERHEAD_BYTES: usize = 512 << 10;

/// The length of the head of a message: whether it is compressed, and its length.
const HEAD_BYTES: usize = 5;

/// Longest text of an error, in bytes.
const TEXT_BYTES_MAX: usize = 1 << 10;

/// The paths of the calls, each with the path below `/v3` in the JSON API.
const PATHS: &[(&str, &str)] = &[
    ("/etcdserverpb.KV/Range", "/kv/range"),
    ("/etcdserverpb.KV/Put", "/kv/put"),
    ("/etcdserverpb.KV/DeleteRange", "/kv/deleterange"),
    ("/etcdserverpb.KV/Txn", "/kv/txn"),
    ("/etcdserverpb.KV/Compact", "/kv/compaction"),
    ("/etcdserverpb.Watch/Watch", "/watch"),
    ("/etcdserverpb.Lease/LeaseGrant", "/lease/grant"),
    ("/etcdserverpb.Lease/LeaseRevoke", "/lease/revoke"),
    ("/etcdserverpb.Lease/LeaseKeepAlive", "/lease/keepalive"),
    ("/etcdserverpb.Lease/LeaseTimeToLive", "/lease/timetolive"),
    ("/etcdserverpb.Lease/LeaseLeases", "/lease/leases"),
    ("/etcdserverpb.Cluster/MemberList", "/cluster/member/list"),
    ("/etcdserverpb.Cluster/MemberRemove", "/cluster/member/remove"),
    ("/etcdserverpb.Cluster/MemberPromote", "/cluster/member/promote"),
    ("/etcdserverpb.Maintenance/Alarm", "/maintenance/alarm"),
    ("/etcdserverpb.Maintenance/Hash", "/maintenance/hash"),
    ("/etcdserverpb.Maintenance/HashKV", "/maintenance/hashkv"),
    ("/etcdserverpb.Maintenance/MoveLeader", "/maintenance/transfer-leadership"),
    ("/etcdserverpb.Maintenance/Snapshot", "/maintenance/snapshot"),
    ("/etcdserverpb.Maintenance/Status", "/maintenance/status"),
    ("/etcdserverpb.Maintenance/Defragment", "/maintenance/defragment"),
    ("/etcdserverpb.Auth/Authenticate", "/auth/authenticate"),
    ("/etcdserverpb.Auth/AuthStatus", "/auth/status"),
    ("/etcdserverpb.Auth/UserList", "/auth/user/list"),
    ("/etcdserverpb.Auth/UserGet", "/auth/user/get"),
    ("/etcdserverpb.Auth/RoleList", "/auth/role/list"),
    ("/etcdserverpb.Auth/RoleGet", "/auth/role/get"),
    ("/etcdserverpb.Auth/AuthEnable", "/auth/enable"),
    ("/etcdserverpb.Auth/AuthDisable", "/auth/disable"),
    ("/etcdserverpb.Auth/UserAdd", "/auth/user/add"),
    ("/etcdserverpb.Auth/UserDelete", "/auth/user/delete"),
    ("/etcdserverpb.Auth/UserChangePassword", "/auth/user/changepw"),
    ("/etcdserverpb.Auth/UserGrantRole", "/auth/user/grant"),
    ("/etcdserverpb.Auth/UserRevokeRole", "/auth/user/revoke"),
    ("/etcdserverpb.Auth/RoleAdd", "/auth/role/add"),
    ("/etcdserverpb.Auth/RoleDelete", "/auth/role/delete"),
    ("/etcdserverpb.Auth/RoleGrantPermission", "/auth/role/grant"),
    ("/etcdserverpb.Auth/RoleRevokePermission", "/auth/role/revoke"),
    ("/grpc.health.v1.Health/Check", "/health"),
    ("/v3lockpb.Lock/Lock", "/lock/lock"),
    ("/v3lockpb.Lock/Unlock", "/lock/unlock"),
    ("/v3electionpb.Election/Campaign", "/election/campaign"),
    ("/v3electionpb.Election/Proclaim", "/election/proclaim"),
    ("/v3electionpb.Election/Leader", "/election/leader"),
    ("/v3electionpb.Election/Observe", "/election/observe"),
    ("/v3electionpb.Election/Resign", "/election/resign"),
];

/// Translates the path of a gRPC call to its path in the JSON API, by which both APIs are routed. Fails for
/// calls that are unknown or not supported.
pub(super) fn json_path(path: &str) -> Result<&'static str, Failure> {
    let found = PATHS.iter().find(|(grpc, _)| *grpc == path);
    found.map(|(_, json)| *json).ok_or_else(|| {
        if path.starts_with("/etcdserverpb.Cluster/Member") {
            let reason = "nodes cannot be added through the etcd API; use 'quorate cli raft.add'";
            return Failure::new(UNIMPLEMENTED, reason);
        }
        let (service, method) = path.trim_start_matches('/').rsplit_once('/').unwrap_or((path, ""));
        let is_known = PATHS.iter().any(|(grpc, _)| grpc[1..].starts_with(&format!("{service}/")));
        let method = if is_known { format!("method {method} for ") } else { String::new() };
        Failure::new(UNIMPLEMENTED, format!("unknown {method}service {service}"))
    })
}

/// Returns the message at the start of `input`, and its length including the head. `None` if it is not
/// complete.
pub(super) fn read_message(
    input: &[u8],
    request_bytes_max: usize,
) -> Result<Option<(&[u8], usize)>, Failure> {
    let Some(([is_compressed, length @ ..], rest)) = input.split_first_chunk::<HEAD_BYTES>() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes(*length) as usize;
    if *is_compressed != 0 {
        return Err(Failure::new(UNIMPLEMENTED, "grpc: compressed messages are not supported"));
    }
    let bytes_max = request_bytes_max + OVERHEAD_BYTES;
    if length > bytes_max {
        let text = format!("grpc: received message larger than max ({length} vs. {bytes_max})");
        return Err(Failure::new(RESOURCE_EXHAUSTED, text));
    }
    Ok(rest.get(..length).map(|message| (message, HEAD_BYTES + length)))
}

/// The error if a request ends before its message is complete.
pub(super) fn incomplete() -> Failure {
    Failure::new(INTERNAL, "grpc: the request contains no complete message")
}

/// Appends a message.
pub(super) fn write_message(message: &[u8], output: &mut Vec<u8>) {
    output.reserve(HEAD_BYTES + message.len());
    write_head(message.len(), output);
    output.extend_from_slice(message);
}

/// Appends the head of a message with `length` bytes.
pub(super) fn write_head(length: usize, output: &mut Vec<u8>) {
    output.push(0);
    output.extend_from_slice(&u32::try_from(length).expect("it is shorter").to_be_bytes());
}

/// Percent-encodes the text of an error for the field `grpc-message`. Cuts it off after `TEXT_BYTES_MAX`.
pub(super) fn encode_text(text: &str) -> String {
    let mut encoded = String::new();
    for byte in text.bytes().take(TEXT_BYTES_MAX) {
        match byte {
            b' '..=b'~' if byte != b'%' => encoded.push(char::from(byte)),
            _ => encoded.push_str(&format!("%{byte:02X}")),
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_message(input: &[u8]) -> Result<Option<(&[u8], usize)>, Failure> {
        super::read_message(input, quorate_base::limits::ETCD_REQUEST_BYTES_MAX)
    }

    #[test]
    fn messages_have_a_head_and_a_limit() {
        let mut bytes = Vec::new();
        write_message(b"abc", &mut bytes);
        assert_eq!(bytes, b"\0\0\0\0\x03abc");
        assert_eq!(read_message(&bytes[..7]), Ok(None));
        bytes.push(0);
        assert_eq!(read_message(&bytes), Ok(Some((&b"abc"[..], 8))));
        assert_eq!(read_message(b"\x01\0\0\0\0").expect_err("compressed").code, UNIMPLEMENTED);
        let large = read_message(b"\0\0\x20\0\x01").expect_err("too large");
        assert_eq!(large.text, "grpc: received message larger than max (2097153 vs. 2097152)");
    }

    #[test]
    fn unknown_methods_and_texts_are_like_those_of_go() {
        let text = |path| json_path(path).expect_err("unknown").text.into_owned();
        assert_eq!(
            text("/etcdserverpb.KV/RangeStream"),
            "unknown method RangeStream for service etcdserverpb.KV"
        );
        assert_eq!(text("/a.B/C"), "unknown service a.B");
        assert_eq!(encode_text("100% \u{e9}\n"), "100%25 %C3%A9%0A");
    }
}
