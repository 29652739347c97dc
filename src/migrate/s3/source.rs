//! Where credentials come from. A file or a metadata service is used only if a variable names it.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};

use quorate_base::text;
use quorate_console::Failure;
use ureq::http::{Response, Uri};
use ureq::{Agent, Body};

use super::client;
use super::reply::{self, Error, Grant};
use super::settings::{self, Route, Variables, first, usage};

const KEY: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const WEB_IDENTITY: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const PROFILES: &str = "AWS_SHARED_CREDENTIALS_FILE";
const CONTAINER: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const TASK: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const INSTANCE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";

/// The agent of ECS, to which the path in [`TASK`] belongs.
const TASK_AGENT: &str = "http://169.254.170.2";

/// The longest file with a token or with profiles.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The first one whose variable is set is used. Files are read again for each renewal.
pub(super) enum Source {
    Fixed(Grant),
    /// STS exchanges the token for the credentials of the role.
    WebIdentity {
        sts: Service,
        token_file: String,
        role: String,
        session: String,
    },
    Profile {
        file: String,
        name: String,
    },
    /// The agent of ECS, or of EKS Pod Identity.
    Container {
        variable: &'static str,
        service: Service,
        token_file: Option<String>,
        token: Option<String>,
    },
    /// Version 2 of the metadata service of EC2.
    Instance(Service),
}

pub(super) struct Service {
    agent: Agent,
    url: String,
}

impl Service {
    fn new(variable: &str, url: String, route: Route, variables: Variables<'_>) -> Result<Service, Failure> {
        let has_tls = match url.parse::<Uri>().ok().as_ref().and_then(Uri::scheme_str) {
            Some("https") => true,
            Some("http") => false,
            _ => return Err(usage(format!("{variable} must begin with https://HOST or http://HOST"))),
        };
        Ok(Service { agent: settings::agent(has_tls, route, variables)?, url })
    }
}

impl Source {
    /// Opens no connection.
    pub(super) fn new(variables: Variables<'_>) -> Result<Source, Failure> {
        let value = |name| first(variables, &[name]).map(|(_, value)| value);
        let required =
            |name, by| value(name).ok_or_else(|| usage(format!("{name} is not set, but {by} needs it")));
        if value(KEY).or_else(|| value(SECRET)).is_some() {
            let (key, secret) = (required(KEY, SECRET)?, required(SECRET, KEY)?);
            Ok(Source::Fixed(Grant::new(&key, &secret, value("AWS_SESSION_TOKEN").as_deref())))
        } else if let Some(token_file) = value(WEB_IDENTITY) {
            let (variable, url) = settings::sts_endpoint(variables)?;
            Ok(Source::WebIdentity {
                sts: Service::new(variable, url, Route::ThroughProxy, variables)?,
                token_file,
                role: required("AWS_ROLE_ARN", WEB_IDENTITY)?,
                session: value("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "quorate".to_owned()),
            })
        } else if let Some(file) = value(PROFILES) {
            Ok(Source::Profile { file, name: value("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()) })
        } else if let Some((variable, url)) = container_url(variables)? {
            Ok(Source::Container {
                variable,
                service: Service::new(variable, url, Route::Direct, variables)?,
                token_file: value("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"),
                token: value("AWS_CONTAINER_AUTHORIZATION_TOKEN"),
            })
        } else if let Some(url) = value(INSTANCE)
            && !value("AWS_EC2_METADATA_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"))
        {
            Service::new(INSTANCE, url, Route::Direct, variables).map(Source::Instance)
        } else {
            let others = format!("{WEB_IDENTITY}, {PROFILES}, {TASK}, {CONTAINER} or {INSTANCE}");
            Err(usage(format!("{KEY} is not set, nor is another source of credentials: {others}")))
        }
    }

    /// Gets the present credentials, with one attempt.
    pub(super) fn fetch(&self) -> Result<Grant, Error> {
        let (variable, result) = match self {
            Source::Fixed(grant) => return Ok(grant.clone()),
            Source::WebIdentity { sts, token_file, role, session } => {
                (WEB_IDENTITY, read(token_file).and_then(|token| assume_role(sts, &token, role, session)))
            }
            Source::Profile { file, name } => (PROFILES, read(file).and_then(|text| profile(&text, name))),
            Source::Container { variable, service, token_file, token } => {
                let of_file = token_file.as_deref().map(read).transpose();
                (*variable, of_file.and_then(|it| ask_container(service, it.as_deref().or(token.as_deref()))))
            }
            Source::Instance(service) => (INSTANCE, ask_instance(service)),
        };
        result.map_err(|error| {
            let text = format!("cannot get credentials with {variable}: {error}");
            match error {
                Error::Temporary(_) => Error::Temporary(text),
                // Its kind is dropped, because it must not look like a missing object.
                Error::Lasting(_) => Error::Lasting(io::Error::other(text)),
            }
        })
    }
}

/// The address of the agent of a container, with the variable that selects it.
fn container_url(variables: Variables<'_>) -> Result<Option<(&'static str, String)>, Failure> {
    match first(variables, &[TASK, CONTAINER]) {
        Some((TASK, path)) if path.starts_with('/') => Ok(Some((TASK, format!("{TASK_AGENT}{path}")))),
        // Any other text would become a part of the host.
        Some((TASK, _)) => Err(usage(format!("{TASK} must begin with /"))),
        full => Ok(full),
    }
}

/// The text in a file. All errors are temporary, because another program may be replacing the file.
fn read(path: &str) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let problem = match File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)) {
        Err(error) => error.to_string(),
        Ok(count) if count as u64 > FILE_BYTES_MAX => format!("it has more than {FILE_BYTES_MAX} bytes"),
        Ok(_) => match text::decode(&bytes) {
            Err(error) => format!("line {} is not text in UTF-8", error.line),
            Ok(text) if text.trim().is_empty() => "it is empty".to_owned(),
            Ok(text) => return Ok(text.trim().to_owned()),
        },
    };
    Err(Error::Temporary(format!("cannot read {path}: {problem}")))
}

/// The keys in a section of a file such as `~/.aws/credentials`.
fn profile(text: &str, name: &str) -> Result<Grant, Error> {
    let (mut values, mut is_inside) = (BTreeMap::new(), false);
    for line in text.split(['\r', '\n']).map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = section.trim() == name;
        } else if is_inside && let Some((key, rest)) = line.split_once(['=', ':']) {
            // A comment can follow the value.
            let value = rest.split_whitespace().next().unwrap_or_default().trim_matches(['"', '\'']);
            values.insert(key.trim().to_ascii_lowercase(), value);
        }
    }
    let value = |key: &str| values.get(key).copied().filter(|value| !value.is_empty());
    let required =
        |key| value(key).ok_or_else(|| Error::Temporary(format!("the file has no {key} under [{name}]")));
    let (key, secret) = (required("aws_access_key_id")?, required("aws_secret_access_key")?);
    Ok(Grant::new(key, secret, value("aws_session_token")))
}

/// The body of a response that reports success.
fn body(response: Response<Body>) -> Result<String, Error> {
    let (status, text) = (response.status(), client::text(response)?);
    if status.is_success() { Ok(text) } else { Err(reply::refusal(status, None, &text)) }
}

fn assume_role(sts: &Service, token: &str, role: &str, session: &str) -> Result<Grant, Error> {
    let form = [
        ("Action", "AssumeRoleWithWebIdentity"),
        ("Version", "2011-06-15"),
        ("RoleArn", role),
        ("RoleSessionName", session),
        ("WebIdentityToken", token),
    ];
    reply::assumed_role(&body(sts.agent.post(&sts.url).send_form(form)?)?)
}

fn ask_container(Service { agent, url }: &Service, token: Option<&str>) -> Result<Grant, Error> {
    let request = match token {
        Some(token) => agent.get(url).header("authorization", token),
        None => agent.get(url),
    };
    reply::metadata_grant(&body(request.call()?)?)
}

fn ask_instance(Service { agent, url }: &Service) -> Result<Grant, Error> {
    let url = url.trim_end_matches('/');
    let login = agent.put(format!("{url}/latest/api/token"));
    let token = body(login.header("x-aws-ec2-metadata-token-ttl-seconds", "300").send("")?)?;
    let get = |role: &str| {
        let request = agent.get(format!("{url}/latest/meta-data/iam/security-credentials/{role}"));
        body(request.header("x-aws-ec2-metadata-token", token.trim()).call()?)
    };
    reply::metadata_grant(&get(get("")?.trim())?)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The address that a container would ask. Opens no connection.
    fn agent_url(variables: &[(&str, &str)]) -> Result<String, String> {
        let find = |wanted: &str| variables.iter().find(|(name, _)| *name == wanted).map(|it| it.1.into());

        match Source::new(&find).map_err(|failure| failure.message)? {
            Source::Container { service, .. } => Ok(service.url),
            _ => Err("another source".to_owned()),
        }
    }

    #[test]
    fn a_relative_uri_is_a_path_at_the_agent_of_ecs() {
        let relative = ("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2/credentials/a");
        let full = ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "http://agent.test/b");

        assert_eq!(agent_url(&[relative]).unwrap(), "http://169.254.170.2/v2/credentials/a");
        assert_eq!(agent_url(&[full, relative]).unwrap(), "http://169.254.170.2/v2/credentials/a");
        assert_eq!(agent_url(&[full]).unwrap(), "http://agent.test/b");

        for path in ["@other.test/", ".other.test/", "0/a"] {
            assert!(agent_url(&[(relative.0, path)]).unwrap_err().contains("must begin with /"), "{path}");
        }
    }
}
