//! A connection to one server, or to each shard, which ends with the first failure.

use std::thread;

use quorate_client::{Access, Client, Reply, encode};
use quorate_console::Failure;
use quorate_net::Address;
use quorate_wire::resp::errors::ErrorKind;

use super::nodes::Nodes;
use super::report::{Report, short_name};
use super::requests::{
    ATTEMPTS_MAX, RETRY_INTERVAL, TIMEOUT, Words, check_is_quorate, is_temporary, temporary_key, unexpected,
    words,
};
use super::router::Router;
use super::syntax::field;

/// Maximum number of requests that shards get before their replies are read.
const ROUTED_REQUESTS_MAX: usize = 2_000;

/// A connection and its address, for errors.
pub(super) struct Server {
    pub(super) address: Address,
    client: Client,
    /// If the target has shards, this sends all requests.
    pub(super) router: Option<Router>,
    pub(super) is_source: bool,
    /// Whether the keys of this server are not replaced (`--keep-existing`).
    pub(super) keeps_existing: bool,
}

impl Server {
    /// Connects to a server, which counts as the source. For the target, the caller then clears `is_source`.
    pub(super) fn connect(address: Address, access: &Access) -> Result<Server, Failure> {
        match Client::connect(&address, access, Some(TIMEOUT)) {
            Ok(client) => {
                Ok(Server { address, client, router: None, is_source: true, keeps_existing: false })
            }
            Err(error) => Err(Failure::io(format!("cannot connect to {address}: {error}"))),
        }
    }

    /// Sends requests in a pipeline, and returns their replies.
    pub(super) fn run(&mut self, requests: &[Words]) -> Result<Vec<Reply>, Failure> {
        if let Some(router) = &mut self.router {
            let mut replies = Vec::new();
            for some in requests.chunks(ROUTED_REQUESTS_MAX) {
                replies
                    .extend(router.exchange(&some.iter().flat_map(|it| encode(it)).collect::<Vec<_>>(), 1)?);
            }
            return Ok(replies);
        }
        let replies = self.client.pipeline(requests);
        replies
            .map_err(|error| Failure::io(format!("the connection to {} has failed: {error}", self.address)))
    }

    /// Sends a request, and returns its reply.
    pub(super) fn request(&mut self, request: &[&[u8]]) -> Result<Reply, Failure> {
        Ok(self.run(&[words(request)])?.remove(0))
    }

    /// Sends a request without keys to the server, or to each shard.
    pub(super) fn request_on_each(&mut self, request: &[&[u8]]) -> Result<Vec<Reply>, Failure> {
        match &mut self.router {
            Some(router) => router.run_on_each(request),
            None => Ok(vec![self.request(request)?]),
        }
    }

    /// The source code of all libraries of functions. Adds to the report if there may be some that cannot be
    /// read.
    pub(super) fn libraries(&mut self, report: &mut Report) -> Result<Words, Failure> {
        match self.request(&[b"FUNCTION", b"LIST", b"WITHCODE"])? {
            Reply::Error(error) => {
                // Redis has functions from version 7 on. Their number needs no permission for FUNCTION.
                let info = self.request(&[b"INFO", b"memory"])?.text();
                let count = info.as_deref().map(|info| field(info, "number_of_libraries"));
                if !matches!(count, Some(None | Some("0"))) {
                    report.omit(&format!("functions: {}", String::from_utf8_lossy(&error)));
                }
                Ok(Vec::new())
            }
            listed => library_codes(&listed).ok_or_else(|| self.unexpected(&listed)),
        }
    }

    /// Adds the search indexes of this server to the report. They are no keys.
    pub(super) fn report_search_indexes(&mut self, report: &mut Report) -> Result<(), Failure> {
        match self.request(&[b"FT._LIST"])? {
            Reply::Error(error) if ErrorKind::UnknownCommand.matches(&error) => {}
            Reply::Error(error)
                if ErrorKind::NoPermission.matches(&error) && self.count_search_indexes()? == Some(0) => {}
            Reply::Error(error) => {
                report.omit(&format!("search indexes: {}", String::from_utf8_lossy(&error)));
            }
            Reply::Array(names) => {
                for name in names.iter().map(|name| name.text().unwrap_or_default()) {
                    report.omit(&format!("the search index {:?}", short_name(name.as_bytes())));
                }
            }
            other => return Err(self.unexpected(&other)),
        }
        Ok(())
    }

    /// The number of search indexes according to INFO. `None` if it is unknown.
    pub(super) fn count_search_indexes(&mut self) -> Result<Option<u64>, Failure> {
        Ok(self.request(&[b"INFO", b"modules"])?.text().and_then(|info| search_index_count(&info)))
    }

    /// Checks that this is a node of quorate, and finds the shards.
    pub(super) fn check_is_quorate(&mut self, access: &Access) -> Result<(), Failure> {
        let info = self.request(&[b"INFO"])?;
        check_is_quorate(&self.address, &info)?;
        self.router = Router::find(Nodes::new(vec![self.address.clone()], access.clone()), &info)?;
        Ok(())
    }

    /// The clock of this server: Unix time in milliseconds.
    pub(super) fn time(&mut self) -> Result<u64, Failure> {
        let reply = self.request(&[b"TIME"])?;
        if reply.is_error() {
            // From version 6.2 on, INFO has the time, too.
            let info = self.request(&[b"INFO", b"server"])?.text().unwrap_or_default();
            let micros = field(&info, "server_time_usec").and_then(|text| text.parse::<u64>().ok());
            return micros.map(|micros| micros / 1_000).ok_or_else(|| self.unexpected(&reply));
        }
        let number = |reply: &Reply| reply.text().and_then(|text| text.parse::<u64>().ok());
        match &reply {
            Reply::Array(parts) if parts.len() == 2 => number(&parts[0])
                .zip(number(&parts[1]))
                .map(|(seconds, micros)| seconds * 1_000 + micros / 1_000),
            _ => None,
        }
        .ok_or_else(|| self.unexpected(&reply))
    }

    /// Sends requests in a pipeline, and repeats all of them after a temporary error.
    pub(super) fn run_with_retries(&mut self, requests: &[Words]) -> Result<Vec<Reply>, Failure> {
        let mut attempts = 1;
        loop {
            let replies = self.run(requests)?;
            let Some(error) = replies.iter().find(|reply| reply.is_error()) else { return Ok(replies) };
            if attempts == ATTEMPTS_MAX || !matches!(error, Reply::Error(error) if is_temporary(error)) {
                return Err(self.unexpected(error));
            }
            attempts += 1;
            thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Removes the keys that this server has from `keys`, and deletes their temporary keys, which an
    /// interrupted import may have left. Returns how many keys were removed.
    pub(super) fn remove_existing(&mut self, keys: &mut Words) -> Result<u64, Failure> {
        let requests: Vec<Words> = keys.iter().map(|key| words(&[b"EXISTS", key])).collect();
        let mut replies = self.run_with_retries(&requests)?.into_iter();
        let existing = keys.extract_if(.., |_| replies.next() == Some(Reply::Integer(1)));
        let deletions: Vec<Words> = existing.map(|key| words(&[b"DEL", &temporary_key(&key)])).collect();
        self.run_with_retries(&deletions)?;
        Ok(deletions.len() as u64)
    }

    /// Executes the commands for several keys in one pipeline. Returns a result for each key: the first error
    /// reply to its commands, if there is one.
    pub(super) fn run_for_keys(
        &mut self,
        commands: Vec<Vec<Words>>,
    ) -> Result<Vec<Result<(), Vec<u8>>>, Failure> {
        let command_counts: Vec<usize> = commands.iter().map(Vec::len).collect();
        let mut replies = self.run(&commands.into_iter().flatten().collect::<Vec<_>>())?.into_iter();
        let mut results = Vec::new();
        for command_count in command_counts {
            let mut result = Ok(());
            for reply in replies.by_ref().take(command_count) {
                if let Reply::Error(error) = reply {
                    // `and` keeps the first error.
                    result = result.and(Err(error));
                }
            }
            results.push(result);
        }
        Ok(results)
    }

    /// The failure of the import after a reply that is an error, or has the wrong type.
    pub(super) fn unexpected(&self, reply: &Reply) -> Failure {
        unexpected(
            &self.address,
            reply,
            if self.is_source { "--from-password-file" } else { "--password-file" },
        )
    }
}

/// The number of search indexes in the reply to `INFO modules`. `None` if a search module does not show it.
fn search_index_count(info: &str) -> Option<u64> {
    match field(info, "search_number_of_indexes") {
        Some(count) => count.parse().ok(),
        None if info.contains("module:name=search") || info.contains("module:name=ft,") => None,
        None => Some(0),
    }
}

/// The source code in the reply to `FUNCTION LIST WITHCODE`. `None` if the reply is not valid.
pub(super) fn library_codes(listed: &Reply) -> Option<Words> {
    let Reply::Array(libraries) = listed else { return None };
    let code = |library: &Reply| {
        let Reply::Array(fields) = library else { return None };
        fields.chunks(2).find_map(|pair| match pair {
            [name, Reply::Bulk(code)] if name.text()? == "library_code" => Some(code.clone()),
            _ => None,
        })
    };
    libraries.iter().map(code).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_search_module_without_a_count_leaves_the_indexes_unknown() {
        let module = "module:name=search,ver=80000\r\n";
        let counted = format!("{module}search_number_of_indexes:2\r\n");
        assert_eq!(["# Modules\r\n", module, &counted].map(search_index_count), [Some(0), None, Some(2)]);
    }
}
