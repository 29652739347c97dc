//! Credentials, addresses and permissions of S3, with the mock in a network without a route out.

use std::fs;

use super::s3::{Tools, set};
use super::s3_mock::Mock;
use crate::client::Reply;
use crate::helpers::network::Network;
use crate::nodes::{Nodes, wait_until};

const BACKUP: [&str; 2] = ["backup", "s3://b/file"];
const FOLLOW: [&str; 3] = ["backup", "--follow", "s3://b/p"];

fn start(name: &str) -> Option<(Nodes, Mock, Tools, Network)> {
    let network = Network::new()?;
    let (nodes, mock) = (Nodes::new(name, 1).started(), Mock::start_in(&network));
    let tools = Tools { network: Some(network.option()), ..Tools::new(&nodes, &mock.endpoint) };
    set(&nodes, "k", "v");
    Some((nodes, mock, tools, network))
}

fn without_keys(tools: &Tools) -> Tools {
    tools.with("AWS_ACCESS_KEY_ID", "").with("AWS_SECRET_ACCESS_KEY", "")
}

fn with_web_identity(tools: &Tools) -> Tools {
    let tools = without_keys(tools).with("AWS_WEB_IDENTITY_TOKEN_FILE", "token");
    tools.with("AWS_ROLE_ARN", "arn:aws:iam::role/archiver")
}

/// Makes all earlier tokens invalid, and writes the files `token` and `profiles`.
fn rotate(nodes: &Nodes, mock: &Mock, token: &'static str, expiration: &'static str) {
    let mut state = mock.state();
    (state.session, state.identity, state.expiration) = (Some(token), token, expiration);
    let profiles = format!(
        "\u{feff}[shop]\r\nAWS_ACCESS_KEY_ID=k\r\naws_secret_access_key = s\r\n\
         aws_session_token = {token} # new\r\n#aws_session_token = old\r\n[default]\r\naws_session_token = x"
    );
    fs::write(nodes.folder.join("profiles"), profiles).unwrap();
    fs::write(nodes.folder.join("token"), format!("{token}\n")).unwrap();
}

#[test]
fn all_sources_renew_credentials_that_are_refused() {
    let Some((nodes, mock, tools, _network)) = start("s3-sources") else { return };
    let none = without_keys(&tools);
    let sources = [
        with_web_identity(&tools),
        none.with("AWS_SHARED_CREDENTIALS_FILE", "profiles").with("AWS_PROFILE", "shop"),
        none.with("AWS_CONTAINER_CREDENTIALS_FULL_URI", &format!("{}/container", mock.endpoint))
            .with("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token"),
        none.with("AWS_EC2_METADATA_SERVICE_ENDPOINT", &mock.endpoint),
    ];
    sources[3].with("AWS_EC2_METADATA_DISABLED", "true").expect(&BACKUP, 64, "nor is another source");
    sources[0].with("AWS_ROLE_ARN", "").expect(&BACKUP, 64, "AWS_ROLE_ARN is not set");
    assert_eq!(mock.state().requests, 0);

    rotate(&nodes, &mock, "first", "9000-01-01T00:00:00Z");
    let place = |at: usize| format!("s3://b/{at}");
    let archivers =
        [0, 1, 2, 3].map(|at| sources[at].spawn(&at.to_string(), &["backup", "--follow", &place(at)]));
    archivers.iter().for_each(|archiver| archiver.await_log("stored a base backup"));
    assert_eq!(mock.state().grants, 3, "credentials are used for many requests");
    rotate(&nodes, &mock, "second", "9000-01-01T00:00:00Z");
    set(&nodes, "late", "1");
    (0..4).for_each(|at| sources[at].await_key(&place(at), "late"));
    mock.state().identity = "another";
    sources[0].expect(&BACKUP, 74, "with AWS_WEB_IDENTITY_TOKEN_FILE: WrongToken");
}

#[test]
fn credentials_are_renewed_early_and_outlast_their_source() {
    let Some((nodes, mock, tools, _network)) = start("s3-renewal") else { return };
    rotate(&nodes, &mock, "first", "2000-01-01T00:00:00.5+00:00");
    let archiver = with_web_identity(&tools).spawn("archiver", &FOLLOW);
    archiver.await_log("archiving from");
    mock.state().identity = "another";
    archiver.await_log("continuing with the old ones");
    set(&nodes, "late", "1");
    tools.with("AWS_SESSION_TOKEN", "first").await_key(FOLLOW[2], "late");
}

#[test]
fn a_web_identity_is_sent_again_after_invalid_identity_token() {
    let Some((nodes, mock, tools, _network)) = start("s3-invalid-identity") else { return };
    rotate(&nodes, &mock, "first", "9000-01-01T00:00:00Z");
    mock.state().identity_failures = 2;

    with_web_identity(&tools).expect(&BACKUP, 0, "verified");
    assert_eq!(mock.state().identity_failures, 0);
}

#[test]
fn the_proxy_for_http_is_used_beside_those_for_other_schemes() {
    let Some((_nodes, mock, tools, _network)) = start("s3-proxies") else { return };
    let tools =
        tools.with("AWS_S3_ADDRESSING_STYLE", "virtual").with("AWS_ENDPOINT_URL", "http://store.test");

    // Only the mock listens in this network.
    let tools = tools.with("all_proxy", "http://127.0.0.1:1").with("https_proxy", "http://127.0.0.1:1");
    tools.with("http_proxy", &mock.endpoint).expect(&BACKUP, 0, "verified");
}

#[test]
fn a_bucket_can_be_a_host_name_and_gets_equal_parts() {
    let Some((nodes, mock, tools, _network)) = start("s3-host") else { return };
    let tools = tools.with("AWS_S3_ADDRESSING_STYLE", "virtual");
    tools.expect(&BACKUP, 64, "needs a name instead of an IP address");
    let tools = tools.with("AWS_ENDPOINT_URL", "http://store.test").with("HTTP_PROXY", &mock.endpoint);
    (0..17).for_each(|key| set(&nodes, &key.to_string(), &"v".repeat(1 << 20)));
    tools.expect(&BACKUP, 0, "verified");
    assert!(mock.state().parts.iter().rev().skip(1).map(Vec::len).eq([8 << 20; 2]));
    tools.expect(&["archive", "verify", BACKUP[1]], 0, "no damage");
}

#[test]
fn an_archive_that_has_never_worked_is_reported() {
    let Some((nodes, mock, tools, _network)) = start("s3-never") else { return };
    let warns = || tools.run(&["status"]).1.contains("the archive has never worked");
    // The probe of the chart.
    let is_ready = || tools.run(&["archive", "list", FOLLOW[2], "--until=1"]).0 == Some(0);
    for (tools, method, code) in [(&tools, "GET", 74), (&tools, "PUT", 74), (&without_keys(&tools), "", 64)] {
        mock.state().denied = Some((method, ""));
        tools.expect(&FOLLOW, code, "");
        assert!(warns() && !is_ready(), "{method}");
        assert_eq!(nodes.client(1).run(&["RAFT.BACKUP", "ARCHIVE", "FORGET"]), Reply::ok());
        assert!(!warns());
    }
    without_keys(&tools).expect(&FOLLOW, 64, "");
    let archiver = tools.spawn("archiver", &FOLLOW);
    wait_until("the archive works", || !warns() && is_ready());
    drop(archiver);
    without_keys(&tools).expect(&FOLLOW, 64, "");
    tools.expect(&["status"], 0, "archive: has all writes until");
}

#[test]
#[ignore = "slow"] // Too long for the first level; `./run.py test --peers` runs it.
fn an_archiver_continues_while_it_may_not_delete() {
    let Some((nodes, mock, tools, _network)) = start("s3-no-delete") else { return };
    mock.state().denied = Some(("DELETE", ""));
    let archiver = tools.spawn("archiver", &[&FOLLOW[..], &["--keep", "1s"]].concat());
    archiver.await_log("cannot delete");
    let oldest = mock.state().objects.keys().next().unwrap().clone();
    set(&nodes, "late", "1");
    tools.await_key(FOLLOW[2], "late");
    mock.state().denied = None;
    wait_until("the oldest file is deleted", || !mock.state().objects.contains_key(&oldest));
    drop(archiver);
    assert_eq!(tools.restored(FOLLOW[2], "late"), Reply::bulk("1"));
}
