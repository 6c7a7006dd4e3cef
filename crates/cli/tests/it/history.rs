//! The history commands, the history view and the change stream, against real servers.

#[path = "history/advice.rs"]
mod advice;
#[path = "history/agreement.rs"]
mod agreement;
#[path = "history/fixture.rs"]
mod fixture;
#[path = "support/server.rs"]
mod server;
#[path = "history/stream.rs"]
mod stream;
#[path = "history/undo.rs"]
mod undo;
