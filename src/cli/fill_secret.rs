//! `quorate fill-secret`: generates the password and the peer secret in a Secret of Kubernetes.
//!
//! `helm template` cannot see whether they exist, so the chart leaves that to a Job with this command.

use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use clap::{ArgMatches, Command};
use quorate_base::hexadecimal;
use quorate_console::arguments::{self, operand, required};
use quorate_console::{Failure, show};
use ring::rand::{SecureRandom, SystemRandom};
use serde_json::{Map, Value, json};
use ureq::http::Response;
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Body};

const COMMAND: &str = "fill-secret";

const DESCRIPTION: &str = "\
Adds the keys 'password' and 'peer-secret' with random values, unless the Secret has them. The Helm chart \
runs this in a pod whose ServiceAccount may get and patch the Secret.";

const NOTES: &str = "\
Exit codes: 0 the Secret has both keys, 64 invalid arguments or not in a pod, 74 a request failed";

const KEYS: [&str; 2] = ["password", "peer-secret"];

/// Where a pod has the files of its account.
const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) fn command() -> Command {
    arguments::command(COMMAND, "generate the missing keys of the Helm chart's Secret")
        .before_help(DESCRIPTION)
        .arg(operand("name", "NAME", "a Secret in the namespace of this pod").required(true))
        .after_help(NOTES)
}

pub(crate) fn run(matches: &ArgMatches) -> Result<ExitCode, Failure> {
    let name: String = required(matches, "name");
    let is_allowed = |letter| matches!(letter, 'a'..='z' | '0'..='9' | '-' | '.');
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
        return Err(Failure::usage_of(COMMAND, format!("{name:?} is not the name of a Secret")));
    }
    let url = format!("{}/api/v1/namespaces/{}/secrets/{name}", api_server()?, account_file("namespace")?);
    let (agent, login) = (agent()?, format!("Bearer {}", account_file("token")?));
    let secret = read_reply(&url, agent.get(&url).header("authorization", &login).call())?;
    let Some(patch) = patch_for(&secret)? else {
        return show(&format!("the Secret {name} has its keys, and was not changed\n"));
    };
    let request = agent.patch(&url).header("authorization", &login);
    read_reply(&url, request.content_type("application/merge-patch+json").send(patch.to_string()))?;
    show(&format!("generated the missing keys of the Secret {name}\n"))
}

/// The patch that adds the missing keys. Kubernetes refuses it if the Secret has changed since it was read.
fn patch_for(secret: &Value) -> Result<Option<Value>, Failure> {
    let mut added = Map::new();
    for key in KEYS.into_iter().filter(|key| secret["data"][key].is_null()) {
        let mut bytes = [0; 20];
        SystemRandom::new().fill(&mut bytes).map_err(|_| Failure::io("the system has no random bytes"))?;
        added.insert(key.to_owned(), hexadecimal::encode(&bytes).into());
    }
    let version = &secret["metadata"]["resourceVersion"];
    Ok((!added.is_empty()).then(|| json!({"metadata": {"resourceVersion": version}, "stringData": added})))
}

fn api_server() -> Result<String, Failure> {
    let variable = |name| {
        env::var(name).map_err(|_| Failure::usage_of(COMMAND, format!("not in a pod: {name} is not set")))
    };
    let (host, port) = (variable("KUBERNETES_SERVICE_HOST")?, variable("KUBERNETES_SERVICE_PORT")?);
    Ok(if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") })
}

fn account_file(name: &str) -> Result<String, Failure> {
    let path = format!("{ACCOUNT}/{name}");
    fs::read_to_string(&path).map_err(|error| Failure::io(format!("cannot read {path}: {error}")))
}

/// A client that trusts only the CA of the cluster, and sends the token to no other server.
#[expect(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
fn agent() -> Result<Agent, Failure> {
    let path = Path::new(ACCOUNT).join("ca.crt");
    let trusted = quorate_net::read_certificates(&path, "the CA of Kubernetes").map_err(Failure::io)?;
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(trusted.iter().map(|der| Certificate::from_der(der).to_owned()).into());
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .proxy(None)
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(REQUEST_TIMEOUT));
    Ok(config.build().new_agent())
}

fn read_reply(url: &str, response: Result<Response<Body>, ureq::Error>) -> Result<Value, Failure> {
    let failed = |cause: String| Failure::io(format!("a request for {url} failed: {cause}"));
    let mut response = response.map_err(|error| failed(error.to_string()))?;
    let bytes = response.body_mut().read_to_vec().map_err(|error| failed(error.to_string()))?;
    match serde_json::from_slice::<Value>(&bytes) {
        Ok(reply) if response.status().is_success() => Ok(reply),
        Ok(reply) => Err(failed(format!("{}: {}", response.status(), reply["message"]))),
        Err(_) => Err(failed(format!("{}, without JSON", response.status()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_keys_are_generated() {
        let patch = |data| patch_for(&json!({"metadata": {"resourceVersion": "7"}, "data": data})).unwrap();
        assert_eq!(patch(json!({"password": "YQ==", "peer-secret": "Yg=="})), None);
        let one = patch(json!({"password": "YQ=="})).unwrap();
        assert_eq!(one["metadata"]["resourceVersion"], "7");
        assert_eq!(Vec::from_iter(one["stringData"].as_object().unwrap().keys()), ["peer-secret"]);
        let both = patch(Value::Null).unwrap();
        let [password, peer_secret] = KEYS.map(|key| both["stringData"][key].as_str().unwrap());
        assert_eq!(password.len(), 40);
        assert_ne!(password, peer_secret);
    }
}
