//! The variables of the AWS tools that select a server.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_console::Failure;
use rusty_s3::{Bucket, UrlStyle};
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Proxy, ProxyBuilder};

/// Returns the value of a variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Whether the bucket is a part of the host name or of the path.
const STYLE: &str = "AWS_S3_ADDRESSING_STYLE";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a server may send or accept nothing. A node keeps its snapshot for twice as long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// Where distributions have their trusted CAs.
const SYSTEM_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];

/// The first of these variables that is set, with its name. Values from files often end with a newline.
pub(super) fn first<'a>(variables: Variables<'_>, names: &[&'a str]) -> Option<(&'a str, String)> {
    names.iter().find_map(|name| {
        let value = variables(name)?.trim_start_matches('\u{feff}').trim().to_owned();
        (!value.is_empty()).then_some((*name, value))
    })
}

pub(super) fn usage(message: String) -> Failure {
    Failure::usage_of("backup", message)
}

fn region(variables: Variables<'_>) -> Result<String, Failure> {
    let (variable, region) = first(variables, &["AWS_REGION", "AWS_DEFAULT_REGION"])
        .unwrap_or_else(|| ("AWS_REGION", "us-east-1".to_owned()));
    if !region.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(usage(format!("{variable} is {region:?}, must be a name such as eu-central-1")));
    }
    Ok(region)
}

/// The address of a service at AWS itself, with the variable that selects it.
fn aws_endpoint(service: &str, region: &str) -> (&'static str, String) {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    ("AWS_REGION", format!("https://{service}.{region}.{domain}"))
}

/// The address of the server for web identities, with the variable that selects it.
pub(super) fn sts_endpoint(variables: Variables<'_>) -> Result<(&'static str, String), Failure> {
    let of_aws = aws_endpoint("sts", &region(variables)?);
    Ok(first(variables, &["AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"]).unwrap_or(of_aws))
}

pub(super) fn bucket(name: &str, variables: Variables<'_>) -> Result<Bucket, Failure> {
    let (region, named) =
        (region(variables)?, first(variables, &["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]));
    // The certificates of AWS do not cover a name with a dot.
    let is_label = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let is_host = match first(variables, &[STYLE]).map(|(_, style)| style.to_lowercase()).as_deref() {
        None | Some("auto") => named.is_none() && is_label,
        Some("virtual") => true,
        Some("path") => false,
        Some(other) => return Err(usage(format!("{STYLE} is {other:?}, must be virtual, path or auto"))),
    };
    let (variable, endpoint) = named.unwrap_or_else(|| aws_endpoint("s3", &region));
    let is_address = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    if is_host && endpoint.parse::<Uri>().is_ok_and(|uri| uri.host().is_some_and(is_address)) {
        return Err(usage(format!(
            "{STYLE} is virtual, so {variable} needs a name instead of an IP address"
        )));
    }
    let style = if is_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
    // The message omits the value, which may contain a password.
    let invalid = || usage(format!("{variable} must be https://HOST[:PORT] or http://HOST[:PORT]"));
    Bucket::new(endpoint.parse().map_err(|_| invalid())?, style, name.to_owned(), region)
        .map_err(|_| invalid())
}

/// Whether the variables for proxies apply to a server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    ThroughProxy,
    /// For a metadata service: a proxy would ask that of its own machine.
    Direct,
}

/// The HTTP client for a server.
#[expect(deprecated, reason = "ring lacks post-quantum algorithms, but needs only a C compiler")]
pub(super) fn agent(has_tls: bool, route: Route, variables: Variables<'_>) -> Result<Agent, Failure> {
    let proxy = if route == Route::ThroughProxy { proxy(has_tls, variables)? } else { None };
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .root_certs(if has_tls { trusted(variables)? } else { RootCerts::WebPki });
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .proxy(proxy)
        .user_agent(concat!("quorate/", env!("CARGO_PKG_VERSION")))
        .http_status_as_error(false)
        // Data and signatures go only to the server that the user has named.
        .max_redirects(0)
        .timeout_resolve(Some(SILENCE_MAX))
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_per_read(Some(SILENCE_MAX))
        .timeout_per_write(Some(SILENCE_MAX));
    Ok(config.build().new_agent())
}

/// The proxy for a server. The variable for its scheme comes before the one for all schemes. Those
/// that name a SOCKS proxy are ignored.
fn proxy(has_tls: bool, variables: Variables<'_>) -> Result<Option<Proxy>, Failure> {
    let [upper, lower] = if has_tls { ["HTTPS_PROXY", "https_proxy"] } else { ["HTTP_PROXY", "http_proxy"] };
    let names = [upper, lower, "ALL_PROXY", "all_proxy"].into_iter();
    let mut set = names.filter_map(|name| first(variables, &[name]));
    let Some((variable, url)) = set.find(|(_, url)| !is_socks(url)) else { return Ok(None) };

    // The message omits the value, which may contain a password.
    let invalid = |_| usage(format!("{variable} must be http://[USER:PASSWORD@]HOST[:PORT]"));
    let named = Proxy::new(&url).map_err(invalid)?;

    // Only the builder accepts exceptions.
    let mut builder = Proxy::builder(named.protocol()).host(named.host()).port(named.port());
    if let Some(user) = named.username() {
        builder = builder.username(user);
    }
    if let Some(password) = named.password() {
        builder = builder.password(password);
    }

    let exceptions = first(variables, &["NO_PROXY", "no_proxy"]).unwrap_or_default().1;
    let builder = exceptions.split(',').map(str::trim).fold(builder, ProxyBuilder::no_proxy);
    builder.build().map(Some).map_err(invalid)
}

/// Whether this is the URL of a SOCKS proxy. ureq is built without that protocol, and would panic.
fn is_socks(url: &str) -> bool {
    url.split_once("://").is_some_and(|(scheme, _)| scheme.to_ascii_lowercase().starts_with("socks"))
}

/// The CAs in a variable, or else those of the system, or else the built-in ones of Mozilla.
fn trusted(variables: Variables<'_>) -> Result<RootCerts, Failure> {
    let of_system = || SYSTEM_BUNDLES.into_iter().find(|path| Path::new(path).exists());
    let bundle = first(variables, &["AWS_CA_BUNDLE", "SSL_CERT_FILE"])
        .or_else(|| Some(("the CAs of the system", of_system()?.to_owned())));
    let Some((source, path)) = bundle else { return Ok(RootCerts::WebPki) };
    let certificates = quorate_net::read_certificates(Path::new(&path), source).map_err(usage)?;
    Ok(certificates.iter().map(|der| Certificate::from_der(der).to_owned()).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url(name: &str, variables: &[(&str, &str)]) -> Result<String, String> {
        let find = |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map(|it| it.1.into());
        bucket(name, &find).map(|bucket| bucket.base_url().to_string()).map_err(|failure| failure.message)
    }

    /// The proxy that requests would use. Opens no connection.
    fn proxy_of(has_tls: bool, route: Route, variables: &[(&str, &str)]) -> Result<Option<Proxy>, String> {
        let find = |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map(|it| it.1.into());
        let agent = agent(has_tls, route, &find).map_err(|failure| failure.message)?;
        Ok(agent.config().proxy().cloned())
    }

    #[test]
    fn the_proxy_for_a_scheme_comes_before_the_one_for_all() {
        let host = |has_tls, variables: &[_]| {
            proxy_of(has_tls, Route::ThroughProxy, variables).unwrap().map(|it| it.host().to_owned())
        };
        let all = ("all_proxy", "http://all.test");
        let secure = ("https_proxy", "http://secure.test:3128");
        let plain = ("HTTP_PROXY", "plain.test:3128");

        assert_eq!(host(true, &[all, secure, plain]).unwrap(), "secure.test");
        assert_eq!(host(false, &[all, secure, plain]).unwrap(), "plain.test");
        assert_eq!(host(false, &[secure, plain]).unwrap(), "plain.test");
        assert_eq!(host(true, &[all, plain]).unwrap(), "all.test");
        assert_eq!(host(true, &[plain]), None);
        assert_eq!(host(true, &[("https_proxy", "socks5://socks.test"), all]).unwrap(), "all.test");
        assert_eq!(host(true, &[("all_proxy", "SOCKS4a://socks.test")]), None);
        assert_eq!(proxy_of(true, Route::Direct, &[all, secure]), Ok(None));
    }

    #[test]
    fn a_proxy_keeps_its_login_and_its_exceptions() {
        let variables = [("https_proxy", "http://u:p%40ss@[::1]:3128/"), ("no_proxy", "a.test, .b.test")];
        let proxy = proxy_of(true, Route::ThroughProxy, &variables).unwrap().unwrap();
        assert_eq!((proxy.username(), proxy.password(), proxy.port()), (Some("u"), Some("p@ss"), 3128));

        let is_exception = |url: &str| proxy.is_no_proxy(&url.parse().unwrap());
        assert_eq!(
            ["https://a.test", "https://x.b.test", "https://c.test"].map(is_exception),
            [true, true, false]
        );

        let error = proxy_of(true, Route::ThroughProxy, &[("https_proxy", "ftp://u:secret@a")]).unwrap_err();
        assert!(error.starts_with("https_proxy must be") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn the_variables_select_the_server() {
        assert_eq!(url("a-b", &[]).unwrap(), "https://a-b.s3.us-east-1.amazonaws.com/");
        let regions = [("AWS_REGION", ""), ("AWS_DEFAULT_REGION", "eu-west-1\r\n")];
        assert_eq!(url("a.b", &regions).unwrap(), "https://s3.eu-west-1.amazonaws.com/a.b/");
        let endpoints = [("AWS_ENDPOINT_URL", "http://other"), ("AWS_ENDPOINT_URL_S3", "http://[::1]:9000/")];
        assert_eq!(url("b", &endpoints).unwrap(), "http://[::1]:9000/b/");
        for endpoint in ["store:9000", "store", "ftp://user:secret@store", "https://"] {
            let error = url("b", &[("AWS_ENDPOINT_URL", endpoint)]).unwrap_err();
            assert!(error.starts_with("AWS_ENDPOINT_URL must be") && !error.contains("secret"), "{error}");
        }
        assert!(url("b", &[("AWS_REGION", "x.example/")]).unwrap_err().starts_with("AWS_REGION is"));
    }
}
