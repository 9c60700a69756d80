//! Tests `nexus run --on` with a key that can only propose.

use nexus_tests::Home;

use super::Desk;

#[test]
fn a_proposing_key_cannot_start_a_run_on_a_node() {
    let home = Home::new();
    let node = home.start();
    Desk::with("echo local > local").sh(&format!(
        r#"export NEXUS_URL={} NEXUS_API_KEY={}
        nexus write -p /project/a old
        key=$(nexus delegate agent:coder propose /project)
        nexus --key $key write /project/b mine
        refused "in a mount" nexus --key $key run --on nx:/project --name r -- touch work
        refused "in a mount" nexus --key $key fork /project /project/.run-r
        nexus write /project/a new
        test "$(nexus --key $key cat /project/a)" = new"#,
        node.url(),
        node.key()
    ));
}
