# Stages a change, shows it and drops it. `cargo xtask demo` runs this script.
# usage: sh demo.sh FOLDER_OF_PROGRAMS PROJECT
set -eu
PATH="$1:$PATH"
export PAGER=cat
cd "$2"
name=demo-$$

step() {
  printf '\n# %s\n$ %s\n' "$1" "$2"
  eval "$2"
}

step "A command changes $PWD, as an agent would. Nexus stages what it writes." \
  "nexus run --name $name -- sh -c 'echo An agent was here. >> README.md; echo Review this. > PLAN.md'"
step "Review the changes. The real files are as they were." "nexus run diff $name"
step "Drop the changes. \`nexus run keep $name\` would apply them instead." "nexus run drop $name"
printf '\nNow try it with an agent or any other command:\n  export PATH="%s:$PATH"\n  nexus run -- claude\n' "$1"
