//! Presents text, progress and questions to the user.

pub(crate) mod advice;
pub(crate) mod causes;
pub(crate) mod outcome;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod prompt;
pub(crate) mod text;
