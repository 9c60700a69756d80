//! Real WebDAV and SFTP servers on temporary folders.

use std::fs;
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use nexus_driver_opendal::{Service, WebDavLogin};
use nexus_tests::http::encode;
use nexus_tests::{Http, Polling, Process, WAIT_MAX, installed_tools, sh};
use tempfile::TempDir;

pub(super) const PASSWORD: &str = "sesame-7391";
/// The password with a cheap hash. With `--pass`, rclone computes a slow one for every request.
const USERS: &str = "ana:{SHA}y9h9/C9k3mNdBdA6DjD4rPH0eaI=\n";
/// The user and the password, as an HTTP header's value.
pub(super) const BASIC: &str = "Basic YW5hOnNlc2FtZS03Mzkx";

/// `rclone serve webdav`, below the path `/dav`.
pub(super) struct WebDav {
    pub(super) process: Process,
    pub(super) host: String,
    pub(super) files: TempDir,
}

impl WebDav {
    pub(super) fn start() -> Self {
        Self::start_with(&[])
    }

    pub(super) fn start_with(options: &[&str]) -> Self {
        let files = TempDir::new().unwrap();
        fs::write(files.path().join("users"), USERS).unwrap();
        let mut rclone = Command::new(installed_tools().join("rclone/bin/rclone"));
        rclone
            .env_clear()
            .env("HOME", files.path())
            .current_dir(&files);
        let serve = "serve webdav . --addr 127.0.0.1:0 --baseurl /dav --dir-cache-time 50ms \
             --no-unicode-normalization --htpasswd users";
        let process = Process::start(rclone.args(serve.split(' ')).args(options));
        let host = process.wait_for_log("its address", WAIT_MAX, |lines| {
            let (_, url) = lines.iter().find_map(|line| line.split_once("://"))?;
            Some(url.split_once('/')?.0.to_owned())
        });
        Self {
            process,
            host,
            files,
        }
    }

    pub(super) fn folder(&self, name: &str) -> (Service, String) {
        fs::create_dir(self.files.path().join(name)).unwrap();
        // A listing that other requests began earlier may be cached without the folder.
        let (http, target) = (Http::new(&self.host, "").without_key(), encode(name));
        Polling::by_request().until("rclone to see the folder", || {
            let request = http.request("PROPFIND", &format!("/dav/{target}"));
            request.header("Authorization", BASIC).send().status == 207
        });
        let login = WebDavLogin::Password("ana".into(), PASSWORD.into());
        (
            Service::WebDav(format!("http://{}", self.host), login),
            format!("dav/{name}"),
        )
    }
}

/// Waits until rclone sees a change on its disk. Without a cache, it would run a busy loop.
#[expect(clippy::disallowed_methods, reason = "the cache expires by time alone")]
pub(super) fn outlast_cache() {
    std::thread::sleep(std::time::Duration::from_millis(60));
}

/// OpenSSH's `sftp-server` behind Dropbear. nss_wrapper gives Dropbear a user who exists only in this
/// test, so no account of the machine is changed.
pub(super) struct Sftp {
    home: TempDir,
    /// `None` during an outage.
    sessions: Arc<Mutex<Option<Vec<Session>>>>,
}

struct Session(Child, TcpStream);

/// The wrapper `bin/ssh` leads every host name to this server, and reads nothing of the real user.
const SETUP: &str = r#"
mkdir -m 700 .ssh; chmod 700 .
for key in user stranger; do ssh-keygen -qt ed25519 -N '' -f $key; done
install -m 600 user.pub .ssh/authorized_keys
dropbearkey -t ed25519 -f host | grep ^ssh- > host.pub
echo "ana:x:$(id -u):$(id -g)::$PWD:/bin/sh" > passwd
echo "ana:x:$(id -g):" > group
echo "server $(cat host.pub)" > known_hosts
cat > config <<END
Host stranger
  IdentityFile $PWD/stranger
Host * !stranger
  IdentityFile $PWD/user
Host * !unknown
  HostKeyAlias server
Host *
  HostName 127.0.0.1
  Port $port
  IdentitiesOnly yes
  IdentityAgent none
  UserKnownHostsFile $PWD/known_hosts
  GlobalKnownHostsFile /dev/null
  StrictHostKeyChecking no
END
mkdir bin f
printf '#!/bin/sh\nexec %s -F %s "$@"\n' "$(command -v ssh)" "$PWD/config" > bin/ssh
chmod +x bin/ssh
"#;

impl Sftp {
    pub(super) fn start() -> Self {
        let (home, listener) = (
            TempDir::new().unwrap(),
            TcpListener::bind("127.0.0.1:0").unwrap(),
        );
        let port = listener.local_addr().unwrap().port();
        sh(home.path(), &format!("port={port}{SETUP}"));
        let sessions = Arc::new(Mutex::new(Some(Vec::new())));
        let (folder, weak) = (home.path().to_owned(), Arc::downgrade(&sessions));
        std::thread::spawn(move || {
            while let (Ok((socket, _)), Some(sessions)) = (listener.accept(), weak.upgrade()) {
                if let Some(sessions) = &mut *sessions.lock().unwrap() {
                    sessions.push(Session::start(&folder, socket));
                }
            }
        });
        Self { home, sessions }
    }

    /// Ends all sessions, and sets whether new ones are accepted.
    pub(super) fn restart(&self, accepts: bool) {
        *self.sessions.lock().unwrap() = accepts.then(Vec::new);
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Returns the variables that a process needs to reach this server.
    pub(super) fn environment(&self) -> [(&'static str, String); 2] {
        let home = self.home.path().display();
        [
            ("PATH", format!("{home}/bin:/usr/bin:/bin")),
            ("XDG_STATE_HOME", home.to_string()),
        ]
    }
}

impl Session {
    fn start(home: &Path, socket: TcpStream) -> Self {
        socket.set_nodelay(true).unwrap();
        let end = || OwnedFd::from(socket.try_clone().unwrap());
        let child = Command::new("/usr/sbin/dropbear")
            .args(["-i", "-s", "-W", "1048576", "-r"])
            .arg(home.join("host"))
            .env("LD_PRELOAD", "libnss_wrapper.so")
            .env("NSS_WRAPPER_PASSWD", home.join("passwd"))
            .env("NSS_WRAPPER_GROUP", home.join("group"))
            .stdin(end())
            .stdout(end())
            .stderr(Stdio::null())
            .spawn();
        Self(
            child.expect("Dropbear is missing; run `cargo xtask setup`"),
            socket,
        )
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = (
            self.1.shutdown(Shutdown::Both),
            self.0.kill(),
            self.0.wait(),
        );
    }
}
