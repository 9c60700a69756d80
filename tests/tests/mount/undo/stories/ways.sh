# The ways in which programs save, rename and remove a file. The stories find them by their prefixes.
# $SCRATCH is a folder on the local disk.

# A save gets the file and a sed command, and $NEW has the text that the command gives.
# A way whose name ends in `_backup` leaves the old text in FILE.bak.
NEW=$SCRATCH/new

# Without `backupskip=`, vim saves differently in temporary folders.
in_vim() { vim -N -u NONE -i NONE -es -c "set backupskip= backupext=.bak $2" -c %d -c "read $NEW" -c wq "$1"; }
in_python() { python3 -IS -c "import os, sys; path, text = sys.argv[1], open(sys.argv[2]).read(); $2" "$1" "$NEW"; }
in_git() { git --git-dir="$SCRATCH/git" --work-tree=. "$@"; }

save_api() {
  # The node's own mount has no key with which its author could call the API.
  if [ -z "$NEXUS_API_KEY" ]; then save_copy "$1"; else sync .; "$NEXUS" write "$FOLDER/$1" <"$NEW"; fi
}
save_redirect() { cat "$NEW" >"$1"; }
save_in_pieces() { head -n 9 "$NEW" >"$1"; tail -n +10 "$NEW" >>"$1"; }
save_copy() { cp "$NEW" "$1"; }
save_copy_backup() { cp --backup=simple --suffix=.bak "$NEW" "$1"; }
save_install() { install -m 644 "$NEW" "$1"; }
save_recreate() { rm "$1"; cp "$NEW" "$1"; }
save_move_in() { mv "$NEW" "$1"; }
save_move_over() { sed "$2" "$1" >scratch; mv scratch "$1"; }
save_swap() { cp "$NEW" "$1.tmp"; mv "$1" "$1.old"; mv "$1.tmp" "$1"; rm "$1.old"; }
save_sed() { sed -i "$2" "$1"; }
save_sed_backup() { sed -i.bak "$2" "$1"; }
save_vim() { in_vim "$1" "backupext=~"; }
save_vim_backup() { in_vim "$1" "backup backupcopy=no"; }
save_vim_in_place() { in_vim "$1" "backupext=~ backupcopy=yes"; }
save_vim_in_place_backup() { in_vim "$1" "backup backupcopy=yes"; }
save_git_apply() { diff -u --label "a/$1" --label "b/$1" "$1" "$NEW" | git apply; }
save_git_checkout() {
  git init -q --bare --template= "$SCRATCH/git"
  in_git update-index --add --cacheinfo "100644,$(in_git hash-object -w "$NEW"),$1"
  in_git checkout -q -- "$1"
}
save_rsync() { rsync -I "$NEW" "$1"; }
save_rsync_backup() { rsync -I --backup --suffix=.bak "$NEW" "$1"; }
save_rsync_in_place() { rsync -I --inplace "$NEW" "$1"; }
save_python() { in_python "$1" 'f = open(path, "r+"); f.write(text); f.truncate(); f.close()'; }
save_python_replace() {
  in_python "$1" 'f = open(path + ".part", "w"); f.write(text); f.flush(); os.fsync(f); f.close(); os.replace(f.name, path)'
}
save_python_backup() {
  in_python "$1" 'import fileinput; f = fileinput.input(path, True, ".bak"); next(f); print(text, end=""); f.close()'
}
save_rustfmt() { sed -i "$(echo "$2" | sed 's/ = /=/')" "$1"; rustfmt "$1"; }

rename_mv() { mv "$1" "$2"; }
rename_in_two_steps() { mv "$1" moving; mv moving "$2"; }
rename_python() { python3 -IS -c 'import os, sys; os.rename(*sys.argv[1:])' "$1" "$2"; }

# These move a file without renaming it.
transfer_copy() { cp "$1" "$2"; rm "$1"; }
transfer_link() { ln "$1" "$2"; rm "$1"; }
transfer_rsync() { rsync --remove-source-files "$1" "$2"; }

remove_rm() { rm "$1"; }
remove_move_out() { mv "$1" "$SCRATCH/removed"; }
remove_after_renaming() { mv "$1" trash; rm trash; }

create() { cp "$NEW" "$1"; }
exchange() { mv "$1" held; mv "$2" "$1"; mv held "$2"; }
