//! Backups and archives, in folders and in S3, and restores from them.

pub(crate) mod archive;
mod archive_health;
mod archive_origin;
pub(crate) mod backup;
mod backup_places;
mod backup_reports;
mod restore_if_empty;
mod restored_revisions;
mod s3;
mod s3_access;
mod s3_mock;
mod s3_servers;
