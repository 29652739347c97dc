//! The checks of a run beside those of the oracle.
//!
//! The oracle follows the steps of the nodes. That does not show whether a queue grows without limit
//! (`bounds`), or whether the oracle itself is wrong. So, for example, `history` gives the requests and
//! replies to the linearizability checker, which is independent of the oracle.
//!
//! A check should not rely on the code that it checks: `log_image` reads the files of a log with its own
//! parser.

mod bounds;
pub(crate) mod catch_up;
pub(crate) mod history;
pub(crate) mod log_image;
mod majority;
mod older_copies;
pub(crate) mod promotions;
mod repairs;
