//! The `nexus-node` program, which runs a node until it receives a signal to stop.

fn main() -> std::process::ExitCode {
    nexus_node::run_program()
}
