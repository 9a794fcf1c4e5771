//! Repositories of backups, in a folder or in S3.
