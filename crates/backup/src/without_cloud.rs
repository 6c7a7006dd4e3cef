//! Replaces `store` in a build without the feature `cloud`: opening a bucket fails.

use crate::bucket_url::{NameRange, ObjectEntry, Provider, Visitor};
use crate::error::BackupError;
use std::io::{self, Write};

/// Has no values, so only [`BucketStore::open`] can be called.
#[derive(Debug)]
pub(crate) enum BucketStore {}

impl BucketStore {
    pub(crate) fn open(place: &str) -> Option<Result<BucketStore, BackupError>> {
        Provider::split(place)?;
        Some(Err(BackupError::Usage(format!(
            "cannot open {place}: this build has no cloud storage. Use a directory, or a build with the Cargo \
             feature backup-cloud, such as the zooid binary"
        ))))
    }

    pub(crate) fn display_name(&self, _: &str) -> String {
        match *self {}
    }

    pub(crate) fn warning(&self) -> Option<String> {
        match *self {}
    }

    pub(crate) fn enable_checksums(&self, _: &io::Error) -> bool {
        match *self {}
    }

    pub(crate) fn visit(&self, _: NameRange<'_>, _: Visitor<'_, ObjectEntry>) -> io::Result<()> {
        match *self {}
    }

    pub(crate) fn read(&self, _: &str) -> io::Result<io::Empty> {
        match *self {}
    }

    pub(crate) fn write(&self, _: &str) -> ObjectUpload {
        match *self {}
    }

    pub(crate) fn remove(&self, _: &[String]) -> io::Result<()> {
        match *self {}
    }
}

/// Cannot be constructed.
#[derive(Debug)]
pub(crate) struct ObjectUpload(BucketStore);

impl ObjectUpload {
    pub(crate) fn finish(self) -> io::Result<()> {
        match self.0 {}
    }
}

impl Write for ObjectUpload {
    fn write(&mut self, _: &[u8]) -> io::Result<usize> {
        match self.0 {}
    }

    fn flush(&mut self) -> io::Result<()> {
        match self.0 {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_is_refused_with_the_name_of_the_feature() {
        for url in ["s3://a/b", "s3a://a", "gs://a", "az://a", "abfss://a"] {
            let error = BucketStore::open(url).unwrap().unwrap_err().to_string();
            assert!(error.contains(url) && error.contains("backup-cloud"));
        }
        assert!(BucketStore::open("/var/backups").is_none());
    }
}
