//! What `nexus-node cluster` prints.

use std::fmt::Write as _;

use nexus_api::ROOT_ZONE;
use nexus_driver_raft::{
    Checked, ClusterStatus, MemberStatus, REVISIONS_LEFT_OUT, ROOT, RecoveredZone, Recovery,
};
use serde_json::json;

fn role(status: &ClusterStatus, member: &MemberStatus) -> &'static str {
    match member.votes {
        _ if status.leader.as_ref() == Some(&member.id) => "leader",
        true if member.is_witness => "witness",
        true => "voter",
        false if member.is_leaving => "leaving",
        false => "learner",
    }
}

pub(super) fn table(status: &ClusterStatus) -> String {
    let mut text = String::new();
    for member in &status.members {
        let state = match (&status.leader, member.answers, member.behind) {
            (_, false, _) => "does not answer".into(),
            _ if member.is_drained => "drained".into(),
            (None, true, _) => "answers".into(),
            (_, true, 0) => "up to date".into(),
            (_, true, behind) => format!("{behind} entries behind"),
        };
        let line = format!(
            "{}  {:<21} {:<7}  {state}",
            member.id,
            member.address,
            role(status, member)
        );
        writeln!(text, "{}", line.trim_end()).expect("writing to a string");
    }
    if status.zones_behind > 0 {
        writeln!(
            text,
            "{} zones have yet to follow a change of the members",
            status.zones_behind
        )
        .expect("writing to a string");
    }
    let voters = status.members.iter().filter(|member| member.votes);
    let (quorum, answering) = (
        voters.clone().count() / 2 + 1,
        voters.filter(|member| member.answers).count(),
    );
    text + &match (&status.leader, answering.saturating_sub(quorum)) {
        (None, _) => format!(
            "no leader: {quorum} voters have to run and reach each other. If they are lost for good: nexus-node cluster recover\n"
        ),
        (_, 0) => "the loss of one more voter would stop the cluster\n".into(),
        (_, spare) => format!("the cluster goes on if it loses {spare}\n"),
    }
}

pub(super) fn to_json(status: &ClusterStatus) -> serde_json::Value {
    let is_known = status.leader.is_some();
    let member = |member: &MemberStatus| {
        json!({
            "id": member.id,
            "address": member.address,
            "role": role(status, member),
            "answers": member.answers,
            "drained": member.is_drained,
            "behind": is_known.then_some(member.behind),
        })
    };
    let members: Vec<_> = status.members.iter().map(member).collect();
    json!({"leader": status.leader, "term": status.term, "committed": status.committed, "members": members, "zones_behind": status.zones_behind})
}

fn shown(zone: &str) -> &str {
    if zone == ROOT { ROOT_ZONE } else { zone }
}

/// Whether the nodes that were checked have the same, and all of it whole.
pub(super) fn is_sound(checked: &[Checked]) -> bool {
    let done = || checked.iter().filter(|one| one.failure.is_none());
    let first = done().next().map(|one| &one.checksum);
    done().all(|one| one.lost == 0 && Some(&one.checksum) == first)
}

pub(super) fn findings(zone: &str, checked: &[Checked]) -> String {
    let line = |one: &Checked| {
        let Checked {
            address,
            blobs,
            mended,
            lost,
            ..
        } = one;
        let sum: String = one
            .checksum
            .iter()
            .take(6)
            .map(|byte| format!("{byte:02x}"))
            .collect();
        let found = match &one.failure {
            Some(failure) => format!("not checked: {failure}"),
            None => format!("rows {sum}, {blobs} blobs read, {mended} mended, {lost} lost"),
        };
        let verdict = if one.is_quarantined {
            "; QUARANTINED: remove it, and have a new folder join"
        } else {
            ""
        };
        format!("{}  {address:<21} {found}{verdict}\n", shown(zone))
    };
    checked.iter().map(line).collect()
}

pub(super) fn plan(recovery: &Recovery) -> String {
    let kept = recovery.zones.iter().map(|RecoveredZone { id, committed, last }| {
        format!("{}: this node has the log up to entry {last}, and knows it to be committed up to {committed}\n", shown(id))
    });
    let lost = recovery
        .lost
        .iter()
        .map(|zone| format!("{zone}: this node has nothing of it; destroy it afterwards\n"));
    let rest = format!(
        "it keeps all of that; what only other nodes have is lost, even if it was acknowledged\n\
         {REVISIONS_LEFT_OUT} revisions are left out, so that none is used twice\n"
    );
    let removed = recovery
        .removed
        .iter()
        .map(|(id, address)| format!("removed for good: {id}  {address}\n"));
    kept.chain(lost).chain([rest]).chain(removed).collect()
}
