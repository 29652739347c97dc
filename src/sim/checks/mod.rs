//! The checks of a run beside those of the oracle.

mod bounds;
pub(crate) mod catch_up;
pub(crate) mod history;
pub(crate) mod log_image;
mod majority;
mod older_copies;
mod repairs;
