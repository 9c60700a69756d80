//! The `nexus zones` commands that share directories between clusters.

use std::path::Path;

use clap::{Args, Subcommand};
use nexus_api::{
    AnnounceMove, ChooseNode, ForgetPeer, JoinReplica, JoinZone, ListPeers, ListZoneShares, Peer,
    Role, ShareReplica, ShareZone, UnshareZone, ZoneShare, ask,
};
use nexus_client::Result;

use super::mounts::show_mounted;
use super::sites;
use crate::app::App;
use crate::commands::sharing::role;
use crate::format::shell_word;
use crate::io::read_text;
use crate::location::RemotePath;
use crate::report::note;
use crate::style::Style;

#[derive(Debug, Subcommand)]
pub(super) enum Peers {
    /// Share a directory with another cluster, and print a one-time invitation
    Share(Share),
    /// List who mounts directories of this zone, and the open invitations
    Shares,
    /// End a share or an invitation; the other side is refused from its next request
    Unshare {
        /// The id of one share, or a directory to end all its shares with peers
        share: String,
        /// With a directory, end only its shares with this peer
        #[arg(long, value_name = "NAME")]
        peer: Option<String>,
    },
    /// Accept an invitation from another cluster, and mount the directory that it shares
    Join(Join),
    /// List the clusters that this zone has joined, and what else they offer
    #[command(name = "peers")]
    List,
    /// Forget a peer, end everything that is shared with it, and remove its guests' roles
    Forget {
        /// The name of the peer
        peer: String,
    },
    /// Choose between two nodes that act as the same site or peer; the other one is refused
    Choose {
        /// The id of the node to accept, as `nexus doctor` shows it
        node: String,
    },
    /// Tell peers that this zone is now served by another cluster
    Moved {
        /// The URL of that cluster; leave it out to withdraw the announcement
        #[arg(value_name = "URL")]
        to: Option<String>,
        /// The fingerprint of the certificate there, unless a public authority signed it
        #[arg(long, value_name = "SHA256", requires = "to")]
        public_fingerprint: Option<String>,
    },
}

#[derive(Args, Debug)]
#[command(after_help = "\
The invitation is a secret. Whoever uses it first gets the role. To let more of the peer's users in,
grant them roles with `nexus share`.

Examples:
  nexus zones share /team/specs
  nexus zones share /team/specs --peer acme --role editor --everyone --expires 7d")]
pub(super) struct Share {
    /// The directory
    path: RemotePath,
    /// Your name for the other cluster; one that has joined before needs no new invitation
    #[arg(long, value_name = "NAME")]
    peer: Option<String>,
    /// The role of the person who joins: viewer or editor
    #[arg(long, value_parser = role, default_value = "viewer")]
    role: Role,
    /// Give the role to all users and agents of the joining zone
    #[arg(long)]
    everyone: bool,
    /// Refuse all changes through this share, whatever roles are granted later
    #[arg(long)]
    read_only: bool,
    /// When the unused invitation expires: a time, or a duration such as 12h [default: 24h]
    #[arg(long, value_name = "WHEN")]
    expires: Option<String>,
    /// The URL at which the other cluster reaches this one, or several separated by commas
    /// [default: the node's public_url, or else --url]
    #[arg(long, value_name = "URL")]
    public_url: Option<String>,
    /// The fingerprint of the certificate there, or `system` if a public authority signed it
    /// [default: the node's own certificate]
    #[arg(long, value_name = "SHA256")]
    public_fingerprint: Option<String>,
    /// Invite the other site to keep a full copy of the directory, which becomes a zone if it is none;
    /// that site must be trusted with all of the zone's bytes
    #[arg(long, conflicts_with_all = ["role", "everyone", "read_only"])]
    replica: bool,
    /// With --replica, the name of this site [default: origin]
    #[arg(long, value_name = "NAME", requires = "replica")]
    known_as: Option<String>,
}

#[derive(Args, Debug)]
pub(super) struct Join {
    /// The invitation; - to read it from standard input
    invitation: Secret,
    /// The mount point, which must not exist yet
    #[arg(required_unless_present = "witness")]
    path: Option<RemotePath>,
    /// Your name for the other cluster
    #[arg(long, value_name = "NAME", required_unless_present = "replica")]
    #[arg(conflicts_with_all = ["replica", "witness", "public_url", "public_fingerprint"])]
    peer: Option<String>,
    /// The name by which the other cluster should know this one [default: your name, or a
    /// numbered name with --replica]
    #[arg(long, value_name = "NAME")]
    known_as: Option<String>,
    /// Refuse all changes through the mount
    #[arg(long)]
    read_only: bool,
    /// Keep a full copy of the zone at this site, as an equal of the other sites
    #[arg(long, conflicts_with = "read_only")]
    replica: bool,
    /// With --replica, only vote, so that two other sites can outlast the loss of one
    #[arg(long, conflicts_with = "path")]
    witness: bool,
    /// With --replica, the URL at which the other sites reach this one; an eventual zone needs none
    /// [default: the node's public_url, or else --url for a voter]
    #[arg(long, value_name = "URL")]
    public_url: Option<String>,
    /// The fingerprint of the certificate there, or `system` if a public authority signed it
    /// [default: the node's own certificate]
    #[arg(long, value_name = "SHA256")]
    public_fingerprint: Option<String>,
}

/// An argument that is left out of debug output.
#[derive(Clone)]
struct Secret(String);

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl Peers {
    pub(super) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let ended = match self {
            Self::Share(share) => return share.run(app).await,
            Self::Join(join) => return join.run(app).await,
            Self::Shares => {
                let all = client.call(ListZoneShares::default()).await?;
                return app.out.show_each(&all, share_line);
            }
            Self::List => {
                let all = client.call(ListPeers::default()).await?;
                return app.out.show_each(&all, |peer, _| peer_line(peer));
            }
            Self::Moved {
                to: url,
                public_fingerprint: fingerprint,
            } => {
                let place = client.call(ask!(AnnounceMove { url, fingerprint })).await?;
                return app.out.show_each(&[place], |place, _| match &place.url {
                    Some(url) => format!("peers are sent to {url}"),
                    None => "peers are served here".to_owned(),
                });
            }
            Self::Choose { node } => {
                let chosen = client.call(ask!(ChooseNode { node })).await?;
                return app.out.show_each(&[chosen], |it, _| {
                    format!("the node is accepted as {}", it.acts_as.join(", and as "))
                });
            }
            Self::Unshare { share, peer } => client.call(ask!(UnshareZone { share, peer })).await?,
            Self::Forget { peer } => client.call(ask!(ForgetPeer { peer })).await?,
        };
        app.out.show_each(&ended, |it, style| {
            format!("ended {}", share_line(it, style))
        })
    }
}

impl Share {
    async fn run(self, app: &mut App) -> Result<()> {
        if self.replica {
            let request = ask!(ShareReplica {
                path: self.path.to_string(),
                expires: app.optional_moment(self.expires.as_deref()).await?,
                url: self.public_url,
                fingerprint: self.public_fingerprint,
                ..self.{peer, known_as}
            });
            return sites::share(app, request).await;
        }
        let client = app.client().await?;
        let mut request = ask!(ShareZone {
            path: self.path.to_string(),
            expires: app.optional_moment(self.expires.as_deref()).await?,
            url: self.public_url,
            fingerprint: self.public_fingerprint,
            ..self.{peer, role, everyone, read_only}
        });
        let made = match client.call(request.clone()).await {
            Err(error) if error.fact("missing") == Some("url") => {
                let url = app.url();
                request.url = Some(url.split_once("/zone:").map_or(url, |it| it.0).to_owned());
                client.call(request).await?
            }
            made => made?,
        };
        app.out.show_value(&made, |_| made.invitation.clone())?;
        app.out.flush()?;
        if !app.out.is_json() {
            let until = made
                .share
                .expires
                .map(|end| format!(" until {}", app.out.style().time(end)));
            note(&format!(
                "send this invitation privately; it works once{}, at {}. The other side runs \
                 \"nexus zones join INVITATION PATH --peer NAME\"",
                until.unwrap_or_default(),
                made.url
            ));
            if let (Some(peer), Some(path)) = (&made.share.holder, &made.share.path) {
                note(&format!(
                    "if {peer} has joined before, it can instead run \"nexus zones mount NAME:{} PATH\"",
                    shell_word(path)
                ));
            }
        }
        Ok(())
    }
}

impl Join {
    async fn run(self, app: &mut App) -> Result<()> {
        let invitation = match self.invitation.0 {
            dash if dash == "-" => read_text(Path::new("-")).await?,
            text => text,
        };
        let path = self.path.map(|path| path.to_string());
        if self.replica {
            let request = ask!(JoinReplica {
                invitation,
                path,
                url: self.public_url,
                fingerprint: self.public_fingerprint,
                ..self.{known_as, witness}
            });
            return sites::join(app, request).await;
        }
        let request = ask!(JoinZone {
            invitation,
            path: path.unwrap_or_default(),
            peer: self.peer.unwrap_or_default(),
            ..self.{known_as, read_only}
        });
        let made = app.client().await?.call(request).await?;
        show_mounted(app, made)
    }
}

fn share_line(share: &ZoneShare, style: Style) -> String {
    let path = share.path.as_deref().unwrap_or("(removed directory)");
    let mut words = vec![share.id.clone(), path.to_owned()];
    words.extend(share.holder.clone());
    words.extend(share.read_only.then(|| "read-only".to_owned()));
    words.extend(
        share
            .expires
            .map(|end| format!("invited until {}", style.time(end))),
    );
    words.join("  ")
}

fn peer_line(peer: &Peer) -> String {
    let mut words = vec![peer.name.clone(), peer.url.clone()];
    words.extend(
        peer.known_as
            .iter()
            .map(|name| format!("knows us as {name}")),
    );
    words.extend(peer.offers.iter().map(|path| format!("offers {path}")));
    words.extend(peer.problem.iter().map(|problem| format!("({problem})")));
    words.join("  ")
}
