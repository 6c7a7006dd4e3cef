//! The integration tests of `zooid-config`.

mod backup;
mod encodings;
mod image_detection;
mod images;
mod java_answers;
mod manual;
mod members;
mod members_sasl;
mod people;
mod policy;
mod precedence;
mod precedence_host;
mod precedence_model;
mod properties;
mod releases;
mod reload;
mod settings;
mod stored_membership;
mod tls;
mod vulnerabilities;
