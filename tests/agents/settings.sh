# Points each agent at the scripted model, and turns off its updates and telemetry.
export PATH=/mnt/bin:/usr/local/bin:/usr/bin:/bin
for package in @anthropic-ai/claude-code @openai/codex @google/gemini-cli opencode-ai; do
    PATH=/mnt/tools/$package/node_modules/.bin:$PATH
done
model=http://127.0.0.1:8000
export ANTHROPIC_BASE_URL=$model ANTHROPIC_API_KEY=made-up CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC=1
export ENABLE_TOOL_SEARCH=false CODEX_REFRESH_TOKEN_URL_OVERRIDE=$model/token npm_config_registry=$model
export GOOGLE_GEMINI_BASE_URL=$model GEMINI_API_KEY=made-up GEMINI_MODEL=gemini-2.5-flash
export GEMINI_CLI_TRUST_WORKSPACE=true METADATA_SERVER_DETECTION=none

mkdir -p ~/.claude ~/.codex ~/.gemini ~/.config/opencode
cat > ~/.codex/config.toml <<END
model = "scripted"
model_provider = "scripted"
check_for_update_on_startup = false
chatgpt_base_url = "$model"
analytics.enabled = false
features = { plugins = false, apps = false }
projects."$PWD".trust_level = "trusted"
[model_providers.scripted]
name = "scripted"
base_url = "$model/v1"
END
cat > ~/.gemini/settings.json <<END
{"security": {"auth": {"selectedType": "gemini-api-key"}}, "privacy": {"usageStatisticsEnabled": false},
 "general": {"enableAutoUpdate": false}, $(tail -n +2 /mnt/hooks/gemini.json)
END
cat > ~/.config/opencode/opencode.json <<END
{"\$schema": "https://opencode.ai/config.json", "model": "anthropic/claude-sonnet-4-5", "autoupdate": false,
 "provider": {"anthropic": {"options": {"baseURL": "$model/v1"}}}}
END

git config --global user.name Ada
git config --global user.email ada@example.test
git init -qb main
echo a > a
echo b > b
git add .
git commit -qm start

# Makes the model answer a prompt with these tool calls.
play() { for step in "${@:2}"; do echo "$step"; done > "/mnt/plays/$1.play"; }
# Prints what the model knew when it last answered a prompt.
seen() { cat "/mnt/plays/$1.seen"; }
start_node() {
    exec 7< <(nexus-node --data /mnt/node --listen 127.0.0.1:2026 2> /mnt/node.log)
    NEXUS_API_KEY=$(sed -n '/^admin key: /{s///p;q}' <&7)
    export NEXUS_API_KEY
}
