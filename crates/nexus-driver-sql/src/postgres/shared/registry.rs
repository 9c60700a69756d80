//! Creates, finds and drops the schema and the role of each zone. The schema `nexus_zones` lists
//! them, and only the node's role can read it.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::tables;
use sea_orm::{ConnectionTrait, DatabaseTransaction, DbBackend, Statement, TransactionTrait};
use sqlx::{Connection, Executor};
use tokio::time::timeout;

use super::Shared;
use crate::driver::{answered, row};
use crate::error::of_orm;
use crate::postgres::session;

const FORMAT: i32 = 1;
const LOCK: &str = "SELECT FROM nexus_zones.format FOR UPDATE";
const END_QUERIES_WITHIN: Duration = Duration::from_secs(5);

/// The login of a zone's role.
#[derive(Clone)]
pub(super) struct Login {
    /// The name of both the role and the schema. A constraint ensures that it needs no quoting.
    pub(super) name: String,
    pub(super) password: String,
    /// False after a dump was restored on another server, because a dump has no roles.
    pub(super) has_role: bool,
}

pub(super) async fn run(db: &impl ConnectionTrait, sql: &str) -> Result<()> {
    answered(db.execute_unprepared(sql)).await.map(drop)
}

/// Returns whether the registry exists. Fails if this node cannot use it.
pub(super) async fn exists(db: &impl ConnectionTrait) -> Result<bool> {
    const USABLE: &str =
        "SELECT pg_has_role(nspowner, 'USAGE') FROM pg_namespace WHERE nspname = 'nexus_zones'";
    let Some(found) = row(db, USABLE).await? else {
        return Ok(false);
    };
    if !found.try_get_by_index::<bool>(0).map_err(of_orm)? {
        return Err(Error::conflict(
            "the schema `nexus_zones` belongs to another role, so another cluster uses this \
             database; give each cluster its own database, and all its nodes the same role",
        ));
    }
    let known = format!("SELECT 1 FROM nexus_zones.format WHERE format = {FORMAT}");
    row(db, &known).await?.map(|_| true).ok_or_else(|| {
        Error::unsupported(
            "the schema `nexus_zones` was created by a newer version of Nexus; run that version, \
             or use an empty database",
        )
    })
}

pub(super) async fn find(db: &impl ConnectionTrait, id: &str) -> Result<Option<Login>> {
    const FIND: &str =
        "SELECT name, password, to_regrole(name) IS NOT NULL FROM nexus_zones.zones WHERE id = $1";
    if !exists(db).await? {
        return Ok(None);
    }
    let Some(found) = answered(db.query_one_raw(about(FIND, id))).await? else {
        return Ok(None);
    };
    let (name, password, has_role) = found.try_get_many_by_index().map_err(of_orm)?;
    Ok(Some(Login {
        name,
        password,
        has_role,
    }))
}

/// Creates whatever is missing of a zone's schema and role, and locks the registry until `tx` ends.
/// `previous` is the login that the caller used before, if any.
pub(super) async fn create(
    tx: &DatabaseTransaction,
    id: &str,
    previous: Option<Login>,
) -> Result<Login> {
    const ADD: &str = "INSERT INTO nexus_zones.zones (id) VALUES ($1) ON CONFLICT DO NOTHING";
    const DROPPED: &str = "SELECT 1 FROM nexus_zones.dropped WHERE name = $1";
    let destroyed = || {
        Error::not_found(
            "the zone was destroyed, and its SQL tables were dropped; use another zone",
        )
    };
    run(tx, include_str!("../../migrations/registry-1.sql")).await?;
    run(tx, LOCK).await?;
    make_private(tx, "nexus_zones").await?;
    if let Some(Login { name, .. }) = previous
        && answered(tx.query_one_raw(about(DROPPED, &name)))
            .await?
            .is_some()
    {
        return Err(destroyed());
    }
    answered(tx.execute_raw(about(ADD, id))).await?;
    let login = find(tx, id).await?.ok_or_else(destroyed)?;
    let name = &login.name;
    // The server reads the password itself, which keeps it out of the statement log.
    let create = format!(
        "DO $$ BEGIN
            IF to_regrole('{name}') IS NULL THEN
                EXECUTE format('CREATE ROLE {name} LOGIN PASSWORD %L', (SELECT password FROM nexus_zones.zones WHERE name = '{name}'));
                ALTER ROLE {name} SET search_path = {name};
            END IF;
            IF NOT has_database_privilege('{name}', current_database(), 'CONNECT') THEN
                EXECUTE format('GRANT CONNECT ON DATABASE %I TO {name}', current_database());
            END IF;
            CREATE SCHEMA IF NOT EXISTS {name};
        END $$"
    );
    run(tx, &create).await?;
    Ok(login)
}

/// Revokes the access to `schema` that `ALTER DEFAULT PRIVILEGES` gave to other roles. The tables
/// are included, because `pg_stats` shows their values even to a role that cannot use the schema.
async fn make_private(tx: &DatabaseTransaction, schema: &str) -> Result<()> {
    let revoke = format!(
        "DO $$ DECLARE other text; BEGIN
            FOR other IN SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
                FROM pg_default_acl, aclexplode(defaclacl) WHERE pg_get_userbyid(defaclrole) = current_user AND grantee <> defaclrole
            LOOP
                EXECUTE 'REVOKE ALL ON SCHEMA {schema} FROM ' || other;
                EXECUTE 'REVOKE ALL ON ALL TABLES IN SCHEMA {schema} FROM ' || other;
            END LOOP;
        END $$"
    );
    run(tx, &revoke).await
}

/// Makes unqualified names refer to the zone's schema until `tx` ends.
pub(super) async fn enter(tx: &DatabaseTransaction, login: &Login) -> Result<()> {
    run(tx, &format!("SET LOCAL search_path = {}", login.name)).await
}

/// Lets only the zone's role read the views of the schema that `tx` has entered.
pub(super) async fn admit(tx: &DatabaseTransaction, login: &Login) -> Result<()> {
    let views: Vec<_> = tables::ALL.iter().map(|table| table.name).collect();
    let (views, name) = (views.join(", "), &login.name);
    make_private(tx, name).await?;
    run(
        tx,
        &format!("GRANT USAGE ON SCHEMA {name} TO {name}; GRANT SELECT ON {views} TO {name}"),
    )
    .await
}

pub(super) async fn drop_zone(shared: &Shared, id: &str) -> Result<()> {
    let tx = answered(shared.writer().begin()).await?;
    match exists(&tx).await {
        Ok(true) => run(&tx, LOCK).await?,
        Err(error) if error.kind() != Kind::Conflict => return Err(error),
        // Without a registry of its own, this cluster has created no tables.
        _ => return Ok(()),
    }
    let Some(login) = find(&tx, id).await? else {
        return Ok(());
    };
    // If this fails, a query that still uses the tables makes the next statement time out.
    _ = timeout(END_QUERIES_WITHIN, end_queries(shared, &login)).await;
    let name = login.name;
    let drop = format!(
        "SET LOCAL lock_timeout = '10s';
        DO $$ BEGIN
            PERFORM pg_cancel_backend(pid) FROM pg_stat_activity
                WHERE usename = current_user AND query LIKE 'CREATE INDEX CONCURRENTLY % ON {name}.%';
            DROP SCHEMA IF EXISTS {name} CASCADE;
            IF to_regrole('{name}') IS NOT NULL THEN
                EXECUTE format('REVOKE CONNECT ON DATABASE %I FROM {name}', current_database());
                DROP ROLE {name};
            END IF;
            DELETE FROM nexus_zones.zones WHERE name = '{name}';
            INSERT INTO nexus_zones.dropped VALUES ('{name}');
        END $$"
    );
    run(&tx, &drop).await?;
    answered(tx.commit()).await
}

/// Logs in as the zone's role, because a role needs no privilege to end its own queries.
async fn end_queries(shared: &Shared, login: &Login) -> sqlx::Result<()> {
    let end = format!(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{}' AND pid <> pg_backend_pid()",
        login.name
    );
    let mut session = session::connect(&shared.address_of(login)).await?;
    session.execute(sqlx::AssertSqlSafe(end)).await?;
    session.close().await
}

fn about(sql: &str, value: &str) -> Statement {
    Statement::from_sql_and_values(DbBackend::Postgres, sql, [value.into()])
}
