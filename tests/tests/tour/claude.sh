#!/usr/bin/env bash
# A stand-in for Claude Code, for the tests of the README.
#
# Without arguments, it acts as an agent and writes a file in the current folder.
# As `claude mcp add NAME --env NAME=VALUE... -- COMMAND...`, it starts the MCP server with only the
# given variables, initialises the connection and calls the `write` tool.
set -euo pipefail

fail() {
    echo "claude: $1" >&2
    exit 1
}

if [ $# = 0 ]; then
    echo hello > from-agent.txt
    exit
fi

[ "$1 $2" != 'mcp remove' ] || exec rmdir ~/"server-$3"
[ "$1 $2" = 'mcp add' ] || fail "unexpected arguments: $*"
mkdir ~/"server-$3" || fail "the server $3 already exists"
shift 3
variables=()
while [ "$1" = --env ]; do
    variables+=("$2")
    shift 2
done
[ "$1" = -- ] || fail "expected -- before the server's command: $*"
program=$(command -v "$2")
shift 2

# Without a URL, the server would contact the default port, where a developer's own node may listen.
[[ " ${variables[*]}" = *' NEXUS_URL=http'* ]] || fail 'no --env option sets NEXUS_URL'

coproc server { exec env -i "${variables[@]}" "$program" "$@"; }
pid=$!
input=${server[1]} output=${server[0]}

# Sends a request, and fails unless the response contains the expected text.
request() {
    local response
    echo "$1" >&"$input"
    read -r -t 60 response <&"$output" || fail "no response to $1"
    [[ $response = *"$2"* ]] || fail "expected $2 in $response"
}

request '{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"stand-in","version":"1"}}}' '"serverInfo"'
echo '{"jsonrpc":"2.0","method":"notifications/initialized"}' >&"$input"
request '{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"write","arguments":{"path":"from-mcp.txt","content":"hello"}}}' '"isError":false'

exec {input}>&-
wait "$pid"
