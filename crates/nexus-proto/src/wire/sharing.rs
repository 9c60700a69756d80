//! Protobuf conversions for roles, groups, relationships and delegations.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::Role = Role { Viewer, Editor, Owner, Denied } or Viewer;
}

messages! {
    Sharing = Sharing { path, restricted_at, grants, revision, hard_links, origin_restricted, }
    HardLinkAccess = HardLinkAccess { path, restricted, grants, }
    Grant = Grant { path, subject, role, until = until_ns, }
    Verdict = Verdict { allowed, reasons, }
    Group = Group { name, members, scim_name, }
    RelationSchema = RelationSchema { built_in, definitions, }
    RelationPage = RelationPage { items, conditional, except, next, }
    RelationExpansion = RelationExpansion { expression, }
    RelationChanges = RelationChanges { changes, revision, }
    RelationChange = RelationChange { revision, actor, relationship, deleted, }
    ProposingKeys = ProposingKeys { key_ids, }
    S3Credential = S3Credential { key_id, access_key_id, secret_access_key, session, expires = expires_ns, }
}

requests! {
    Share = ShareRequest { path, with, role, until = until_ns, }
    Unshare = UnshareRequest { path, with, }
    Restrict = RestrictRequest { path, lift, }
    GetSharing = WhoRequest { path, origin, }
    ExplainAccess = WhyRequest { path, subject, role, groups, }
    ChangeGroup = ChangeGroupRequest { name, add, remove, }
    ListGroups = ListGroupsRequest { }
    GetRelationSchema = GetRelationSchemaRequest { }
    SetRelationSchema = SetRelationSchemaRequest { definitions, }
    WriteRelations = WriteRelationsRequest { write, delete, }
    ReadRelations = ReadRelationsRequest { object, subject, limit, cursor, }
    CheckRelations = CheckRelationsRequest { questions, facts, }
    LookUpRelations = LookUpRelationsRequest { question, facts, limit, cursor, }
    ExpandRelation = ExpandRelationRequest { question, }
    WatchRelations = WatchRelationsRequest { after, }
    Delegate = DelegateRequest { agent, rights, path, until = until_ns, propose, }
    ListDelegations = ListDelegationsRequest { }
    ListProposingKeys = ListProposingKeysRequest { }
    CreateS3Credential = CreateS3CredentialRequest { session, expires = expires_ns, host, reached_at, }
    AddS3Host = AddS3HostRequest { key_id, host, }
}
