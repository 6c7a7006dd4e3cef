//! Switches the terminal to the alternate screen while `top` runs, and restores it afterwards.

use std::io::{IsTerminal as _, Read as _};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::terminal::output;

/// Selects the alternate screen and hides the cursor.
const ENTER: &str = "\x1b[?1049h\x1b[?25l";
const LEAVE: &str = "\x1b[?25h\x1b[?1049l";
const INTERRUPT: u8 = 0x03;

pub(super) struct Screen {
    /// The terminal settings to restore, or `None` if the output is not an interactive terminal.
    original: Option<Termios>,
    keys: mpsc::Receiver<u8>,
    signals: [Signal; 2],
}

impl Screen {
    /// Takes over the terminal if `live` is set and the terminal supports drawing.
    pub(super) fn open(live: bool) -> std::io::Result<Screen> {
        let dumb = std::env::var("TERM").is_ok_and(|term| term.is_empty() || term == "dumb");
        let (input, output) = (std::io::stdin(), std::io::stdout());
        let draws = live && !dumb && input.is_terminal() && output.is_terminal();
        let (key, keys) = mpsc::channel(8);
        let ends = [SignalKind::interrupt(), SignalKind::terminate()];
        let [interrupt, terminate] = ends.map(signal);
        let mut screen = Screen {
            original: None,
            keys,
            signals: [interrupt?, terminate?],
        };
        if draws {
            let original = tcgetattr(&input)?;
            let mut raw = original.clone();
            raw.local_modes
                .remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
            tcsetattr(&input, OptionalActions::Flush, &raw)?;
            screen.original = Some(original);
            output::print(ENTER)?;
            // The thread blocks on input until the process exits.
            std::thread::spawn(move || {
                for byte in std::io::stdin().lock().bytes().map_while(Result::ok) {
                    if key.blocking_send(byte).is_err() {
                        break;
                    }
                }
            });
        }
        Ok(screen)
    }

    pub(super) fn is_live(&self) -> bool {
        self.original.is_some()
    }

    /// Draws the lines that `make` returns for the terminal's size. Overwriting in place avoids flicker.
    pub(super) fn draw(
        &self,
        make: impl FnOnce(usize, usize) -> Vec<String>,
    ) -> std::io::Result<()> {
        if self.original.is_none() {
            return Ok(());
        }
        let size = tcgetwinsize(std::io::stdout()).ok();
        let size = size.filter(|size| size.ws_col > 0 && size.ws_row > 0);
        let (columns, lines) = size.map_or((80, 24), |size| (size.ws_col, size.ws_row));
        let lines = make(columns.into(), lines.into()).join("\x1b[K\r\n");
        output::print(&format!("\x1b[H{lines}\x1b[K\x1b[J"))
    }

    /// Waits for `q`, Ctrl-C or a termination signal.
    pub(super) async fn quit_requested(&mut self) {
        let [interrupt, terminate] = &mut self.signals;
        loop {
            tokio::select! {
                _ = interrupt.recv() => return,
                _ = terminate.recv() => return,
                Some(key) = self.keys.recv() => {
                    if matches!(key, b'q' | b'Q' | INTERRUPT) {
                        return;
                    }
                }
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if let Some(original) = &self.original {
            let _ = output::print(LEAVE);
            let _ = tcsetattr(std::io::stdin(), OptionalActions::Flush, original);
        }
    }
}
