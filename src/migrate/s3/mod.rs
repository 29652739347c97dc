//! Objects in S3 and compatible stores. `rusty-s3` signs the requests, and `ureq` sends them.
//!
//! | module | contents |
//! |---|---|
//! | `settings` | the variables for endpoints, proxies and certificates |
//! | `source`, `credentials` | where credentials come from; their renewal |
//! | `client` | one request, its errors and its repetition |
//! | `object` | addresses, and the operations on an object or a prefix |
//! | `reader`, `upload` | transfers of any size, with little memory |
//! | `reply`, `xml` | the replies of the server |

mod client;
mod credentials;
mod object;
mod reader;
pub mod reply;
mod settings;
mod source;
mod upload;
mod xml;

pub use object::Object;
pub(crate) use object::SCHEME;
pub(crate) use reply::Version;
pub(crate) use upload::Upload;
