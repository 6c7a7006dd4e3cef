//! Limits the size and the paths of the answers that list every watch or ephemeral node.

use crate::Server;
use crate::admin::context::CommandContext;
use crate::security::visibility::ReadPermissions;

/// Whether the command with this four-letter word is such a listing.
pub fn lists_paths(word: &str) -> bool {
    matches!(word, "wchc" | "wchp" | "dump")
}

/// Returns a function that cuts a path to the part that the caller may learn, as in the labels of metrics.
///
/// It locks the tree. The core takes that lock first, so the caller must not hold the watches or the connections.
pub(super) fn path_filter<'a>(ask: &CommandContext<'a>) -> impl Fn(String) -> String + use<'a> {
    let (shared, config) = (&ask.server.shared, ask.server.config());
    let shows_all = ask.is_for_administrator;
    let hides_all = config.requires_authentication() && !config.shows_hottest();
    let anyone = ReadPermissions::on(shared, &[]);
    move |mut path| {
        if shows_all {
            return path;
        }
        if hides_all {
            return "/".to_owned();
        }
        let visible = anyone.visible_prefix(&shared.tree.read(), &path).len();
        path.truncate(visible);
        path
    }
}

/// The number of entries that the command with this four-letter word would copy.
pub fn entries(server: &Server, word: &str) -> usize {
    match word {
        "wchc" | "wchp" => server.shared.watches.lock().watch_count(),
        "dump" => server.shared.tree.read().ephemerals_count(),
        _ => 0,
    }
}

/// Whether the paths in its answer exceed `max_bytes` together. One path can be as long as a request.
pub fn paths_exceed(server: &Server, word: &str, max_bytes: usize) -> bool {
    let mut total = 0;
    let mut exceeds = |path: &str| {
        total += path.len();
        total > max_bytes
    };
    match word {
        "wchc" | "wchp" => {
            let watches = server.shared.watches.lock();
            let mut connections = watches.by_connection();
            connections.any(|(_, paths)| paths.into_iter().any(&mut exceeds))
        }
        "dump" => {
            let sessions: Vec<i64> = server.shared.tree.read().ephemeral_sessions().collect();
            sessions.into_iter().any(|session| {
                let tree = server.shared.tree.read();
                tree.ephemerals(session).any(|path| exceeds(&path))
            })
        }
        _ => false,
    }
}
