//! The files of Redis beside a node that runs as `redis-server`. The node's data is in its log and its
//! snapshots. These files are for backup jobs, and for a Redis that gets the directory back.
//!
//! | module | question |
//! |---|---|
//! | `volume` | Which files has the node written, and how has it stopped? |
//! | `note` | Which files has it seen last, and is the data directory its own? |
//! | `history` | Does one state of the data directory precede another? |
//! | `saver` | When is the RDB file written? |
//! | `output` | How is it written, within the memory and the disk? |
//! | `fit` | Could a node with imported data accept writes? |

mod fit;
mod history;
mod note;
mod output;
mod saver;
mod volume;

pub use fit::{check_fit, prepare_allocator};
pub(crate) use saver::RdbSaver;
pub use saver::{ProcessFiles, Replacement};
pub(crate) use volume::forget_stop;
pub use volume::{ReplacedServer, Stop, Volume, header_field, is_export};
