//! A statement for the connection that holds the lock. Large parameters are sent ahead in pieces.
//!
//! The server closes that connection after a few idle seconds, and counts it as idle until a message
//! has arrived in full. One large message on a slow network would therefore cost the node its lock.
//! Each piece is a separate statement, so the timeouts on both sides measure progress. Pieces are
//! stored in transaction-local settings, which, unlike a temporary table, need no privilege and no
//! cleanup.

use std::borrow::Cow;

use sqlx::error::BoxDynError;
use sqlx::postgres::{PgArguments, PgHasArrayType, PgRow};
use sqlx::{Arguments, AssertSqlSafe, Encode, FromRow, Postgres, Type, TypeInfo};

use super::readers::Read;

/// The size of a piece, which takes two seconds to send at 1 Mbit/s.
pub(super) const PIECE_BYTES: usize = 256 << 10;

/// Stores one piece. `IS NULL` stops the server from sending back the value that `set_config`
/// returns.
const SEND_PIECE: &str = "SELECT set_config('nexus.piece_' || $1, $2::text, true) IS NULL";

type Query = sqlx::query::Query<'static, Postgres, PgArguments>;

pub(super) struct Statement {
    sql: Cow<'static, str>,
    arguments: Result<PgArguments, BoxDynError>,
    pieces: Vec<Query>,
    pub(super) is_independent: bool,
    pub(super) is_alone: bool,
}

/// Starts a statement. If any value is sent in pieces, `sql` may have up to nine parameters.
pub(super) fn query(sql: &'static str) -> Statement {
    Statement {
        sql: sql.into(),
        arguments: Ok(PgArguments::default()),
        pieces: Vec::new(),
        is_independent: false,
        is_alone: false,
    }
}

impl Statement {
    /// Declares that the statement uses no table that commits use, so that the commits before and
    /// after it can form one group.
    pub(super) fn independent(mut self) -> Self {
        self.is_independent = true;
        self
    }

    /// Gives the statement a transaction of its own, which starts after all earlier ones have ended.
    pub(super) fn alone(mut self) -> Self {
        self.is_alone = true;
        self
    }

    /// Binds a small value.
    pub(super) fn bind<'t>(mut self, value: impl Encode<'t, Postgres> + Type<Postgres>) -> Self {
        self.arguments = self
            .arguments
            .and_then(|mut arguments| arguments.add(value).map(|()| arguments));
        self
    }

    /// Binds a `bytea` of any size.
    pub(super) fn bind_bytes(self, bytes: &[u8]) -> Self {
        if bytes.len() <= PIECE_BYTES {
            return self.bind(bytes);
        }
        self.bind_pieces(bytes.chunks(PIECE_BYTES), |pieces| {
            format!("(SELECT string_agg(current_setting('nexus.piece_' || n)::bytea, '' ORDER BY n) FROM unnest({pieces}) n)")
        })
    }

    /// Binds an array of any size. `size` gives the bytes of an item.
    pub(super) fn bind_array<'t, T>(self, items: &[T], size: impl Fn(&T) -> usize) -> Self
    where
        T: Encode<'t, Postgres> + Type<Postgres> + PgHasArrayType,
    {
        /// Each item is preceded by its length.
        const ITEM_HEADER_BYTES: usize = 4;
        let (mut pieces, mut start, mut bytes) = (Vec::new(), 0, 0);
        for (at, item) in items.iter().enumerate() {
            let more = size(item) + ITEM_HEADER_BYTES;
            if bytes > 0 && bytes + more > PIECE_BYTES {
                pieces.push(&items[start..at]);
                (start, bytes) = (at, 0);
            }
            bytes += more;
        }
        if pieces.is_empty() {
            return self.bind(items);
        }
        pieces.push(&items[start..]);
        self.bind_pieces(pieces, |pieces| {
            format!(
                "ARRAY(SELECT item FROM unnest({pieces}) n, unnest(current_setting('nexus.piece_' || n)::{}[]) \
                 WITH ORDINALITY AS piece (item, place) ORDER BY n, place)",
                T::type_info().name()
            )
        })
    }

    /// Binds the numbers of the pieces instead of the value. `joined` gives the SQL that rebuilds the value from that parameter.
    fn bind_pieces<'t, T: Encode<'t, Postgres> + Type<Postgres>>(
        mut self,
        pieces: impl IntoIterator<Item = T>,
        joined: impl FnOnce(&str) -> String,
    ) -> Self {
        let mut numbers = Vec::new();
        for piece in pieces {
            let number = self.pieces.len() as i64;
            // sqlx finds a prepared statement by its text alone, so each type of piece needs a text of its own.
            let send = sqlx::query(AssertSqlSafe(format!(
                "{SEND_PIECE} -- {}",
                T::type_info().name()
            )));
            self.pieces.push(send.bind(number).bind(piece));
            numbers.push(number);
        }
        let parameter = format!("${}", self.arguments.as_ref().map_or(0, Arguments::len) + 1);
        self.sql = self.sql.replace(&parameter, &joined(&parameter)).into();
        self.bind(numbers)
    }

    /// Returns the queries that send the pieces, and the statement itself. If there are pieces, all
    /// of the queries must run in one transaction.
    pub(super) fn into_queries(self) -> sqlx::Result<(Vec<Query>, Query)> {
        let arguments = self.arguments.map_err(sqlx::Error::Encode)?;
        let last = sqlx::query_with(AssertSqlSafe(self.sql.into_owned()), arguments);
        Ok((self.pieces, last))
    }

    /// Converts a statement without pieces into one for a reader.
    pub(super) fn into_read<T: for<'r> FromRow<'r, PgRow>>(self) -> sqlx::Result<Read<'static, T>> {
        let arguments = self.arguments.map_err(sqlx::Error::Encode)?;
        Ok(sqlx::query_as_with(
            AssertSqlSafe(self.sql.into_owned()),
            arguments,
        ))
    }

    pub(super) fn has_pieces(&self) -> bool {
        !self.pieces.is_empty()
    }
}
