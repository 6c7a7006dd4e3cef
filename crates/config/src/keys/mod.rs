//! Defines the configuration keys: the table of all of them, and the lookup of a key by its name.

pub(crate) mod lookup;
pub(crate) mod registry;
pub(crate) mod secrets;
pub(crate) mod security_keys;
pub(crate) mod table;
