//! Precedence, errors, and that `--check-config` prints a valid configuration file.

use std::fs;
use std::path::PathBuf;

use quorate_console::{EXIT_IO, EXIT_USAGE};

use super::*;

/// A configuration file that is removed after the test.
struct File(PathBuf);

impl File {
    fn new(name: &str, text: &str) -> File {
        let path = std::env::temp_dir().join(format!("quorate-{name}-{}.toml", std::process::id()));
        fs::write(&path, text).expect("a temporary file can be written");
        File(path)
    }

    fn flag(&self) -> String {
        format!("--config={}", self.0.display())
    }
}

impl Drop for File {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

fn read_with(line: &str, variables: &[(&str, &str)]) -> Result<Action, Failure> {
    let arguments: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    parse(&arguments, variables.iter().map(|(name, value)| (name.into(), value.into())))
}

fn settings_with(line: &str, variables: &[(&str, &str)]) -> Settings {
    match read_with(line, variables) {
        Ok(Action::Serve(settings)) => *settings,
        other => panic!("{line}: {other:?}"),
    }
}

fn settings(line: &str) -> Settings {
    settings_with(line, &[])
}

fn error_with(line: &str, variables: &[(&str, &str)]) -> String {
    let failure = read_with(line, variables).expect_err(line);
    assert_eq!(failure.code, EXIT_USAGE, "{}", failure.message);
    assert!(!failure.message.contains('\n'), "{}", failure.message);
    failure.message
}

fn address(text: &str) -> Address {
    text.parse().expect("an address")
}

#[test]
fn only_the_data_directory_is_required() {
    let expected = Settings {
        id: 1,
        data: "d".to_owned(),
        client: vec![address("tcp:localhost:6379")],
        binds_like_redis: false,
        client_roles: vec![ListenerRole::Mixed],
        redis_version: String::new(),
        peer: vec![address("tcp:127.0.0.1:16379")],
        http: Vec::new(),
        etcd: Vec::new(),
        peers: vec![(NodeId(1), address("tcp:127.0.0.1:16379"))],
        peer_secret_file: PathBuf::new(),
        cluster: "quorate".to_owned(),
        client_announce: String::new(),
        bootstrap: false,
        join: false,
        auto_membership: false,
        sharded: false,
        cluster_version_max: 0,
        election_timeout: Span::milliseconds(1_000),
        first_election_delay: Span::milliseconds(200),
        heartbeat: Span::milliseconds(100),
        snapshot_bytes: 64 << 20,
        value_bytes_max: 16 << 20,
        memory_budget: 0,
        maxmemory: 0,
        maxmemory_policy: EvictionPolicy::NoEviction,
        subscriber_bytes_max: 32 << 20,
        clients_max: 10_000,
        tcp_keepalive: 300,
        unixsocketperm: 0,
        io_threads: super::threads::default_threads(),
        placement: Placement::Split,
        leases: false,
        local_reads: false,
        tls_cert: PathBuf::new(),
        tls_key: PathBuf::new(),
        tls_ca: PathBuf::new(),
        tls_client_certificates: ClientCertificates::Required,
        tls_certificate_users: false,
        password_file: PathBuf::new(),
        watch_password: false,
        users_file: PathBuf::new(),
        http_tls_only: false,
        shutdown_wait: Span(0),
        reset_password: false,
        protected_mode: true,
    };
    assert_eq!(settings("--data d"), expected);
}

#[test]
fn every_flag_sets_its_field() {
    let line = "--id 2 --data d --client unix:/c --client single=tcp:127.0.0.1:7 --peer unix:/p \
                --peer=unix:/q --redis-version 8.2.1 \
                --http 127.0.0.1:8 --etcd tls:127.0.0.1:9 --peers 3=unix:/z,2=unix:/y,1=unix:/x \
                --peer-secret-file /s --cluster red --client-announce db:7 --subscriber-bytes-max 1m \
                --bootstrap --election-timeout 300 --heartbeat 100 --snapshot-bytes 2m \
                --value-bytes-max 300k --maxmemory 3g --maxmemory-policy allkeys-lru --clients-max 7 \
                --memory-budget 4g --tcp-keepalive 60 --unixsocketperm 0660 --sharded \
                --cluster-version-max 9 \
                --placement fused --leases --local-reads --tls-cert /c.pem --tls-key k.pem --tls-ca ca.pem \
                --tls-client-certificates optional --password-file /p --reset-password \
                --watch-password --users-file /u --http-tls-only --shutdown-wait 20s \
                --protected-mode=false --io-threads 9 --tls-certificate-users --first-election-delay 7";
    let expected = Settings {
        id: 2,
        data: "d".to_owned(),
        client: vec![address("unix:/c"), address("tcp:127.0.0.1:7")],
        binds_like_redis: false,
        client_roles: vec![ListenerRole::Mixed, ListenerRole::Single],
        redis_version: "8.2.1".to_owned(),
        peer: vec![address("unix:/p"), address("unix:/q")],
        http: vec![address("tcp:127.0.0.1:8")],
        etcd: vec![address("tls:127.0.0.1:9")],
        peers: [(1, "unix:/x"), (2, "unix:/y"), (3, "unix:/z")]
            .map(|(id, text)| (NodeId(id), address(text)))
            .into(),
        peer_secret_file: "/s".into(),
        cluster: "red".to_owned(),
        client_announce: "db:7".to_owned(),
        bootstrap: true,
        join: false,
        auto_membership: false,
        sharded: true,
        cluster_version_max: 9,
        election_timeout: Span::milliseconds(300),
        first_election_delay: Span::milliseconds(7),
        heartbeat: Span::milliseconds(100),
        snapshot_bytes: 2 << 20,
        value_bytes_max: 300 << 10,
        memory_budget: 4 << 30,
        maxmemory: 3 << 30,
        maxmemory_policy: EvictionPolicy::AllKeysLru,
        subscriber_bytes_max: 1 << 20,
        clients_max: 7,
        tcp_keepalive: 60,
        unixsocketperm: 0o660,
        io_threads: 9,
        placement: Placement::Fused,
        leases: true,
        local_reads: true,
        tls_cert: "/c.pem".into(),
        tls_key: "k.pem".into(),
        tls_ca: "ca.pem".into(),
        tls_client_certificates: ClientCertificates::Optional,
        tls_certificate_users: true,
        password_file: "/p".into(),
        watch_password: true,
        users_file: "/u".into(),
        http_tls_only: true,
        shutdown_wait: Span::milliseconds(20_000),
        reset_password: true,
        protected_mode: false,
    };
    assert_eq!(settings(line), expected);
    assert!(settings("--data d --join").join);
}

#[test]
fn without_a_secret_a_local_name_keeps_only_its_loopback_addresses() {
    let sockets = ["127.0.1.1:7", "10.0.0.1:7", "[::1]:7"].map(|text| text.parse().expect("an address"));
    let name = Address::parse_only("db:7", Url::Peer).expect("an address").at_all(&sockets);
    for (secret, expected) in [("", &[sockets[0], sockets[2]][..]), ("/s", &sockets)] {
        let mut settings =
            Settings { peer: vec![name.clone()], peer_secret_file: secret.into(), ..Settings::default() };
        settings.resolve_own_addresses().expect("it needs no lookup");
        assert_eq!(settings.peer[0].sockets(), expected);
    }
}

#[test]
fn nodes_on_several_machines_need_a_secret() {
    let remote = "--data d --id 1 --peers 1=tcp:10.0.0.1:7001,2=tcp:10.0.0.2:7001";
    let message = error_with(remote, &[]);
    assert!(message.contains("tcp:10.0.0.1:7001 can be reached from other machines"), "{message}");
    assert!(error_with("--data d --peer tcp:0.0.0.0:7001", &[]).contains("--peer-secret-file FILE"));
    assert_eq!(settings(&format!("{remote} --peer-secret-file /s")).peer_secret_file, PathBuf::from("/s"));
}

#[test]
fn only_the_host_names_of_this_node_are_looked_up() {
    // A part of a host name has at most 63 characters, so this lookup fails without a name server.
    let unknown = format!("tcp:{}:7001", "x".repeat(64));
    let peers = format!("--data d --peer-secret-file /s --peers 1=tcp:127.0.0.1:7001,2={unknown}");
    assert_eq!(settings(&format!("{peers} --id 1")).peers[1].1.to_string(), unknown);
    for line in [format!("{peers} --id 2"), format!("--data d --client {unknown}")] {
        let failure = read_with(&line, &[]).expect_err(&line);
        assert_eq!(i32::from(failure.code), EXIT_IO, "{}", failure.message);
        assert!(failure.message.contains(&format!("cannot look up {unknown}")), "{}", failure.message);
    }
    let local = "--data d --id 1 --peers 1=tcp:127.0.0.1:7001,2=tcp:localhost:7002";
    assert_eq!(settings(local).peers.len(), 2, "no secret is needed");
}

#[test]
fn the_peer_address_defaults_to_the_own_entry_in_peers() {
    let line = "--data d --id 2 --peers 1=unix:/x,2=unix:/y";
    assert_eq!(settings(line).peer, [address("unix:/y")]);
    assert_eq!(settings(&format!("{line} --peer unix:/w")).peer, [address("unix:/w")]);
}

#[test]
fn flags_override_variables_which_override_the_file() {
    let file =
        File::new("precedence", "id = 3\ncluster = 'file'\nclient = ['unix:/f', 'unix:/g']\ndata = 'f'");
    let from_file = settings(&file.flag());
    assert_eq!((from_file.id, from_file.cluster.as_str(), from_file.client.len()), (3, "file", 2));
    let variables = [("QUORATE_CLUSTER", "variable"), ("QUORATE_CLIENT", "unix:/v, unix:/w"), ("PATH", "x")];
    let with_variables = settings_with(&file.flag(), &variables);
    assert_eq!((with_variables.id, with_variables.cluster.as_str()), (3, "variable"));
    assert_eq!(with_variables.client, [address("unix:/v"), address("unix:/w")]);
    let with_flags = settings_with(&format!("{} --cluster flag --client unix:/h", file.flag()), &variables);
    assert_eq!((with_flags.id, with_flags.cluster.as_str()), (3, "flag"));
    assert_eq!(with_flags.client, [address("unix:/h")]);
}

#[test]
fn a_switch_can_be_turned_off() {
    let file = File::new("switch", "data = 'd'\nleases = true\nbootstrap = true");
    assert!(settings(&file.flag()).leases && settings("--data d --local-reads").leases);
    assert!(!settings_with(&file.flag(), &[("QUORATE_LEASES", "false")]).leases);
    assert!(settings_with(&format!("{} --leases", file.flag()), &[("QUORATE_LEASES", "false")]).leases);
    assert!(!settings(&format!("{} --bootstrap=false", file.flag())).bootstrap);
}

#[test]
fn a_flag_or_a_variable_names_the_file() {
    let (file, other) = (File::new("named", "data = 'named'"), File::new("other", "data = 'other'"));
    let path = file.0.display().to_string();
    let variables = [("QUORATE_CONFIG", path.as_str()), ("QUORATE_LOG", "debug")];
    assert_eq!(settings_with("", &variables).data, "named");
    assert_eq!(settings_with(&other.flag(), &variables).data, "other");
    let failure = read_with("--config /nowhere.toml", &[]).unwrap_err();
    assert_eq!(i32::from(failure.code), EXIT_IO);
    assert!(failure.message.contains("/nowhere.toml"), "{}", failure.message);
}

#[test]
fn errors_name_setting_value_range_and_source() {
    let file = File::new("source", "data = 'd'\n\nplacement = 'left'\n");
    let in_file =
        format!("placement is \"left\", must be split or fused; set by file {}, line 3 (", file.0.display());
    for (line, variables, expected) in [
        (
            "--data d --election-timeout 5",
            &[][..],
            "election-timeout is \"5\", must be 50 to 60000 ms; set by flag --election-timeout (",
        ),
        (
            "--data d",
            &[("QUORATE_ID", "65535")],
            "id is \"65535\", must be 0 to 65534; set by variable QUORATE_ID (",
        ),
        (
            "--data d --join",
            &[("QUORATE_BOOTSTRAP", "true")],
            "join and bootstrap exclude each other; set by flag --join and variable QUORATE_BOOTSTRAP (",
        ),
        (&file.flag(), &[], &in_file),
    ] {
        let error = error_with(line, variables);
        assert!(error.starts_with(expected), "{error}");
    }
}

#[test]
fn invalid_values_are_rejected() {
    let long = "x".repeat(108);
    for (line, part) in [
        ("", "data is not set"),
        ("--data=", "data is \"\", must be a text of 1 to 4095 bytes"),
        ("--data d --id -1", "id is \"-1\""),
        ("--data d --id +1", "id is \"+1\""),
        ("--data d --id 99999999999999999999", "id is"),
        ("--data d --peers 1=unix:/x", "id is not set"),
        ("--data d --id 2 --peers 1=unix:/x", "peers is \"1=unix:/x\", must be a list with node 2"),
        ("--data d --id 1 --peers 1=unix:/x,1=unix:/y", "peers is \"1=unix:/y\""),
        ("--data d --id 1 --peers 1=unix:/x,unix:/y", "peers is \"unix:/y\""),
        ("--data d --id 1 --peers 1=unix:/x,2=", "peers is \"\" ("),
        ("--data d --id 1 --peers=", "peers is \"\""),
        ("--data d --client 7000", "client is \"7000\" (it has no host; use unix:PATH, tcp:HOST:PORT or"),
        ("--data d --client unix:", "1 to 107 bytes"),
        (&format!("--data d --peer unix:/{long}"), "1 to 107 bytes"),
        ("--data d --client unix:/a --peer unix:/a", "peer is \"unix:/a\""),
        ("--data d --client unix:/a --client unix:/a", "client is \"unix:/a\""),
        (&format!("--data d --client /a{}", ",/a".repeat(16)), "must be 1 to 16 addresses"),
        (&format!("--data d --cluster {long}"), "1 to 64 bytes"),
        ("--data d --client-announce :7000", "client-announce is \":7000\", must be HOST:PORT"),
        ("--data d --client-announce db:0", "client-announce is \"db:0\""),
        ("--data d --client-announce tcp:db:7000", "client-announce is \"tcp:db:7000\""),
        ("--data d --heartbeat 0", "heartbeat is \"0\""),
        ("--data d --memory-budget 1k", "memory-budget is \"1k\", must be 0, or at least 32m"),
        ("--data d --heartbeat 400", "heartbeat is \"400\", must be at most 333 ms"),
        ("--data d --election-timeout 1k", "election-timeout is \"1k\""),
        ("--data d --snapshot-bytes 63k", "snapshot-bytes is \"63k\""),
        ("--data d --snapshot-bytes 99999999999999g", "snapshot-bytes is"),
        ("--data d --snapshot-bytes m", "snapshot-bytes is \"m\""),
        ("--data d --value-bytes-max 65537k", "must be 64k to 64m bytes"),
        ("--data d --maxmemory-policy lru", "volatile-lrm or volatile-random"),
        ("--data d --tls-client-certificates yes", "must be none, optional or required"),
        ("--data d --client tls:127.0.0.1:7", "tls-cert is not set, but required for tls:127.0.0.1:7"),
        ("--data d --client tls:127.0.0.1:7 --tls-cert c", "tls-key is not set"),
        ("--data d --tls-cert c --tls-key k", "no address begins with tls:"),
        (
            "--data d --client tls:127.0.0.1:7 --tls-cert c --tls-key k",
            "tls-ca is not set, but required for tls:127.0.0.1:7; to accept clients without a certificate",
        ),
        (
            "--data d --peer tls:127.0.0.1:7 --tls-cert c --tls-key k --tls-client-certificates none",
            "tls-ca is not set, but required for tls:127.0.0.1:7 (",
        ),
        ("--data d --reset-password", "add --password-file FILE"),
        ("--data d --clients redis://me:geheim@db", "there is no option --clients; did you mean --client?"),
        ("--data d --client redis://me:geheim@db", "client is \"redis://...@db\" (an address cannot contain"),
        ("--data d --client http://127.0.0.1:7", "this address is for the Redis protocol, not for http://"),
        ("--data d --http redis://127.0.0.1:7", "this address is for HTTP, not for redis://"),
        ("--data d --max_memory 1g", "there is no option --max_memory; did you mean --maxmemory?"),
        ("--data d --client=", "client is \"\""),
        ("--data d --leases=yes", "leases is \"yes\", must be true or false"),
        ("--data d --id 1 --id 2", "--id is set twice"),
        ("--data d --members 1=unix:/x", "no option --members"),
        ("--data d more", "more"),
        ("--data", "missing argument"),
    ] {
        let error = error_with(line, &[]);
        assert!(error.contains(part), "{line}: {error}");
    }
}

#[test]
fn errors_in_the_file_name_the_line() {
    for (text, part) in [
        ("data = 'd'\nmembers = []\n", "line 2: there is no setting \"members\""),
        (
            "data = 'd'\nelection_timeout = 9\n",
            "setting \"election_timeout\"; did you mean election-timeout?",
        ),
        ("data = 'd'\n[server]\nid = 1\n", "line 2: there is no setting \"server\""),
        ("data = 'd'\nid = 1.5\n", "line 2: id must be 0 to 65534"),
        ("client = [1]", "line 1: client must be"),
        ("data = 'd'\nsnapshot-bytes = true", "snapshot-bytes is \"true\", must be 64k to"),
        ("data = 'd'\nid =\n", "line 2: "),
        ("id = 1\nid = 2\n", "line 2: "),
        ("data = 'd'\nclient = []", "client is \"\""),
    ] {
        let error = error_with(&File::new("types", text).flag(), &[]);
        assert!(error.contains(part), "{text:?}: {error}");
    }
}

#[test]
fn unknown_variables_are_rejected() {
    for name in ["QUORATE_MEMBERS", "QUORATE_", "QUORATE_id", "QUORATE_ELECTION-TIMEOUT"] {
        let error = error_with("--data d", &[(name, "1")]);
        assert!(error.contains(&format!("there is no setting for the variable {name}")), "{error}");
    }
    let error = error_with("--data d", &[("QUORATE_ELECTION_TIMOUT", "1")]);
    assert!(error.contains("QUORATE_ELECTION_TIMOUT; did you mean QUORATE_ELECTION_TIMEOUT?"), "{error}");
}

#[test]
fn sizes_and_durations_can_have_units_in_every_source() {
    for size in ["100mb", "100 MB", "100MiB", "100m", "0.09765625g", "104857600"] {
        let file = File::new("size", &format!("data = 'd'\nmaxmemory = '{size}'"));
        assert_eq!(settings(&file.flag()).maxmemory, 100 << 20, "{size}");
        assert_eq!(settings_with("--data d", &[("QUORATE_MAXMEMORY", size)]).maxmemory, 100 << 20, "{size}");
    }
    for duration in ["500", "500ms", "500 ms", "0.5s"] {
        let variables = [("QUORATE_ELECTION_TIMEOUT", duration)];
        let found = settings_with("--data d", &variables).election_timeout;
        assert_eq!(found, Span::milliseconds(500), "{duration}");
    }
    let file = File::new("underscores", "data = 'd'\nmaxmemory = 104_857_600\nelection-timeout = '5s'");
    let found = settings(&file.flag());
    assert_eq!((found.maxmemory, found.election_timeout), (100 << 20, Span::milliseconds(5_000)));
}

#[test]
fn urls_are_addresses() {
    let line = "--data d --id 1 --client redis://127.0.0.1:7 --http http://127.0.0.1:8/ \
                --peers 1=tcp://127.0.0.1:9,2=tcp://localhost:10";
    let found = settings(line);
    assert_eq!(found.client, [address("tcp:127.0.0.1:7")]);
    assert_eq!(found.http, [address("tcp:127.0.0.1:8")]);
    assert_eq!(found.peers[0], (NodeId(1), address("tcp:127.0.0.1:9")));
}

#[test]
fn an_empty_value_stands_for_no_address_and_no_file() {
    let file = File::new("empty", "data = 'd'\nid = 7\nhttp = []\netcd = ''\ntls-ca = ''");
    let found = settings(&file.flag());
    assert!(found.http.is_empty() && found.etcd.is_empty() && found.tls_ca.as_os_str().is_empty());
    let file = File::new("not-empty", "data = 'd'\nid = 7\nhttp = '127.0.0.1:7'\ncluster = 'red'");
    let names = ["ID", "HTTP", "CLIENT", "CLUSTER", "CONFIG", "LOG", "TLS_CA"];
    let names = names.map(|name| format!("QUORATE_{name}"));
    let variables: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "")).collect();
    let found = settings_with(&file.flag(), &variables);
    assert!(found.http.is_empty(), "the variable overrides the file");
    assert_eq!((found.id, found.cluster.as_str()), (7, "red"), "these cannot be empty");
    assert_eq!(found.client, [address("tcp:localhost:6379")]);
}

#[test]
fn a_file_is_read_as_editors_save_it() {
    let text = "data = 'd'\r\ncluster = 'größer'\r\n";
    let utf16 =
        |to_bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect();
    let file = File::new("encodings", "");
    for bytes in [
        text.as_bytes().to_vec(),
        format!("\u{feff}{text}").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
    ] {
        fs::write(&file.0, &bytes).expect("a temporary file can be written");
        assert_eq!(settings(&file.flag()).cluster, "größer", "{bytes:?}");
    }
    fs::write(&file.0, b"data = 'd'\ncluster = 'gr\xf6\xdfer'\n").expect("a temporary file can be written");
    let error = error_with(&file.flag(), &[]);
    assert!(error.contains("line 2: this is not valid UTF-8; save the file as UTF-8"), "{error}");
}

#[test]
fn paths_can_begin_with_the_home_directory() {
    let home = std::env::home_dir().expect("every user has one");
    let found = settings("--data=~/data --password-file=~/password --client unix:~/s");
    assert_eq!(found.client, [Address::Unix(home.join("s"))]);
    assert_eq!((PathBuf::from(&found.data), found.password_file), (home.join("data"), home.join("password")));
}

#[test]
fn a_node_that_exists_already_needs_no_secret() {
    let data = std::env::temp_dir().join(format!("quorate-existing-{}", std::process::id()));
    fs::create_dir_all(&data).expect("a temporary directory can be created");
    let line = format!("--data {} --peer tcp:0.0.0.0:7001 --bootstrap", data.display());
    assert!(error_with(&line, &[]).contains("--peer-secret-file FILE"));
    fs::write(data.join(IDENTITY), "").expect("a temporary file can be written");
    let found = settings(&line);
    assert!(found.missing_secret().is_some() && !found.is_new_cluster());
    fs::remove_dir_all(data).expect("this test created it");
}

#[test]
fn the_printed_settings_are_a_valid_file() {
    let line = "--id 2 --data a\"b\\c --client unix:/c,tcp:127.0.0.1:7 --peers 2=unix:/y,1=unix:/x \
                --cluster red --election-timeout 300 --placement fused --leases";
    let variables = [("QUORATE_HEARTBEAT", "20")];
    let print = |line: &str| match read_with(&format!("{line} --check-config"), &variables) {
        Ok(Action::Check(_, text)) => text,
        other => panic!("{other:?}"),
    };
    let text = print(line);
    for (name, source) in
        [("id", "flag --id"), ("heartbeat", "variable QUORATE_HEARTBEAT"), ("snapshot-bytes", "default")]
    {
        let line = text.lines().find(|line| line.starts_with(&format!("{name} = "))).expect(name);
        assert!(line.ends_with(&format!("  # {source}")), "{line}");
    }
    let file = File::new("again", &text);
    assert_eq!(settings(&file.flag()), settings_with(line, &variables));
    assert!(print(&file.flag()).contains(&format!("  # file {}, line 1\n", file.0.display())));
}

#[test]
fn the_example_is_valid_and_contains_all_settings() {
    let example = example_file();
    assert_eq!(settings(&File::new("example", &example).flag()), settings("--data /var/lib/quorate"));
    // Settings that are commented out have no space after the `#`, but descriptions have one.
    let is_setting = |line: &&str| !line.is_empty() && !line.starts_with("# ") && *line != "#";
    let lines = example.lines().filter(is_setting).map(|line| line.trim_start_matches('#'));
    // The example sets files for TLS, so one address has to begin with tls:.
    let text = lines.collect::<Vec<_>>().join("\n").replacen("tcp:", "tls:", 1);
    let everything = File::new("everything", &text);
    let found = settings(&everything.flag());
    assert_eq!((found.peers.len(), found.http.len(), found.heartbeat), (3, 1, Span::milliseconds(100)));
    let text = fs::read_to_string(&everything.0).expect("it was written");
    for (setting, line) in SETTINGS.iter().zip(text.lines()) {
        assert!(line.starts_with(&format!("{} = ", setting.name)), "{line}");
    }
}

#[test]
fn the_documentation_has_the_current_table() {
    let row = |setting: &Setting| {
        let (name, variable, range) = (setting.name, setting.variable(), setting.value.range());
        let default = setting.default.description();
        format!("| `--{name}` | `{variable}` | {range} | {default} | {} |\n", setting.help)
    };
    let table: String = SETTINGS.iter().map(row).collect();
    let text = fs::read_to_string("../../docs/configuration.md").expect("the documentation");
    assert!(text.contains(&table), "docs/configuration.md must have this table:\n{table}");
}
