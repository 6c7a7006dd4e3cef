//! Replaces `keys` in a build without the feature `encryption`: any use of a key fails.

use crate::error::BackupError;
use std::io::{self, Read, Write};
use std::path::Path;

const UNSUPPORTED: &str = "this build has no backup encryption. Use a build with the Cargo feature \
                           backup-encryption, such as the zooid binary";

/// An empty set of keys. This build cannot encrypt or decrypt.
#[derive(Debug, Clone, Default)]
pub struct EncryptionKeys(());

impl EncryptionKeys {
    /// Fails if there is a key file, so that no backup is written unencrypted by mistake.
    pub fn read(file: Option<&Path>) -> Result<EncryptionKeys, BackupError> {
        match file {
            None => Ok(EncryptionKeys::default()),
            Some(file) => Err(BackupError::Usage(format!(
                "cannot use the key file {}: {UNSUPPORTED}",
                file.display()
            ))),
        }
    }

    /// Always fails.
    pub fn try_generate() -> Result<(String, String), BackupError> {
        Err(BackupError::Usage(format!(
            "cannot generate a key: {UNSUPPORTED}"
        )))
    }

    /// Returns false.
    pub fn encrypt(&self) -> bool {
        false
    }

    /// Returns false.
    pub fn decrypt(&self) -> bool {
        false
    }

    pub(crate) fn names(&self) -> std::collections::BTreeSet<String> {
        Default::default()
    }

    pub(crate) fn wrap<W: Write>(&self, _: W) -> io::Result<EncryptingWriter<W>> {
        Err(io::Error::new(io::ErrorKind::Unsupported, UNSUPPORTED))
    }

    pub(crate) fn unwrap(&self, _: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
        // The same kind as for a missing key, so that the object is not reported as damaged.
        let message = format!("it is encrypted, and {UNSUPPORTED}");
        Err(io::Error::new(io::ErrorKind::PermissionDenied, message))
    }
}

/// Cannot be constructed.
pub(crate) struct EncryptingWriter<W>(std::convert::Infallible, std::marker::PhantomData<W>);

impl<W> EncryptingWriter<W> {
    pub(crate) fn finish(self) -> io::Result<W> {
        match self.0 {}
    }
}

impl<W> Write for EncryptingWriter<W> {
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
    fn every_use_of_a_key_is_refused_with_the_name_of_the_feature() {
        let keys = EncryptionKeys::read(None).unwrap();
        let key_file = Some(Path::new("backup.key"));
        for error in [
            EncryptionKeys::read(key_file).unwrap_err().to_string(),
            EncryptionKeys::try_generate().unwrap_err().to_string(),
            keys.wrap(io::sink()).err().unwrap().to_string(),
            keys.unwrap(Box::new(io::empty()))
                .err()
                .unwrap()
                .to_string(),
        ] {
            assert!(error.contains("backup-encryption"), "{error}");
        }
    }
}
