//! Executes a parsed command, and converts its result to an exit status.

use crate::app::App;
use crate::args::Command;
use crate::exit::Exit;
use crate::io::is_broken_pipe;
use crate::report::report;

/// Runs a command, prints any error to standard error, and returns the exit status.
pub async fn run(command: Command, mut app: App) -> Exit {
    let done = Box::pin(command.run(&mut app)).await;
    // Partial results come before the error that explains them.
    match done.and(app.out.flush()) {
        Ok(()) => {
            crate::mounts::report_left_out(&app.left_out.take());
            crate::report::warn_all(&app.left_out.take_warnings());
            app.exit
        }
        // The reader closed the pipe early, as `head` does, which is not a failure.
        Err(error) if is_broken_pipe(&error) => Exit::Ok,
        Err(error) => report(&error, app.out.is_json()),
    }
}
