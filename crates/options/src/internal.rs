//! Items for Zooid's own crates. They are not offered to other programs, and any release may change them.

pub fn plaintext_recipients(context: &crate::context::Context) -> Vec<String> {
    context.plaintext_recipients()
}
