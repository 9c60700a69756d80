//! `nexus-node`: runs a node until it is told to stop.

fn main() -> std::process::ExitCode {
    nexus_node::run_program()
}
