//! Checks that a review names the files that run code, and the tokens that were read.

use super::Desk;

#[test]
fn every_file_that_runs_code_is_named() {
    Desk::with("git init -q; git config core.hooksPath .checks; echo '.*' > .git/info/exclude; mkdir ~/dotfiles; ln -s dotfiles/rc ~/.bashrc; touch ~/.bashrc").sh(
        r#"files='~/.claude/settings.json ~/.codex/hooks.json ~/dotfiles/rc ~/.config/autostart/a.desktop .claude/settings.local.json .mcp.json .checks/pre-push .venv/site-packages/a.pth'
        nexus run exec r -- sh -c "for f in $files; do mkdir -p \$(dirname \$f); for n in '' 1 2 3 4; do echo x > \$f\$n; done; done"
        for action in show diff 'keep --dry-run' keep; do
            said=$(nexus run $action r | grep 'can run code'); for file in $files; do has "$said" " $file"; done
        done"#,
    );
}

#[test]
fn every_reader_of_a_token_is_named_until_it_is_hidden() {
    Desk::with("mkdir -p ~/.codex $DESK/config/nexus; echo {} > ~/.codex/auth.json; echo _authToken=1 > ~/.npmrc; echo a=b > ~/.yarnrc; cp /bin/cat ~/codex").sh(
        r#"printf '# mine\r\n[network]\r\n' > $DESK/config/nexus/run.toml
        lacks "$(nexus run -- sh -c 'ls -lRa ~; ~/codex ~/.codex/auth.json ~/.yarnrc' 2>&1)" "were read"
        said=$(nexus run -- sh -c 'cd; ./codex .codex/auth.json; cp .codex/auth.json /tmp; mv .npmrc moved' 2>&1)
        has "$said" "~/.codex/auth.json were read by cp"; has "$said" "~/.npmrc were read by mv"
        for twice in 1 2; do eval "$(echo "$said" | grep -o 'nexus run hide.*')"; done
        nexus run -- test ! -e ~/.npmrc -a ! -e ~/.codex/auth.json; nexus run --allow ~/.npmrc -- cat ~/.npmrc
        has "$(cat $DESK/config/nexus/run.toml)" mine"#,
    );
}

#[test]
fn the_key_of_an_mcp_server_is_lent_unless_a_rule_hides_it() {
    Desk::with("mkdir -p $DESK/config/nexus/mcp-keys; echo sk-1-2 > $DESK/config/nexus/mcp-keys/docs-1.key").sh(
        r#"keys=$DESK/config/nexus/mcp-keys; serve() { nexus run -- env -i /dev/nexus/bin/nexus mcp --key-file $keys/docs-1.key < /dev/null; }
        has "$(serve 2>&1)" "the MCP server docs was used"; nexus run hide $keys; refused "a rule hides its key" serve"#,
    );
}
