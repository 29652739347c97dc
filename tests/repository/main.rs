//! The form of the code, the truth of the manual, and the public paths of earlier releases.

mod documentation;
mod earlier_paths;
mod tidy;
