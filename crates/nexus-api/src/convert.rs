//! Macros for conversions between structs that have most fields in common.

/// A struct literal that ends with `..source.{a, b}`, which is short for `a: source.a, b: source.b`.
#[doc(hidden)]
#[macro_export]
macro_rules! convert {
    ($($type:ident)::+ {
        $($field:ident $(: $value:expr)?,)* ..$source:ident.{ $($same:ident),* $(,)? }
    }) => {
        $($type)::+ { $($field $(: $value)?,)* $($same: $source.$same,)* }
    };
}

/// Implements `From` for each `source: From => To { fields }`. The fields are those of [`convert`].
#[doc(hidden)]
#[macro_export]
macro_rules! conversions {
    ($($source:ident: $from:ty => $to:ty { $($fields:tt)* })*) => {$(
        impl From<$from> for $to {
            fn from($source: $from) -> Self {
                $crate::convert!(Self { $($fields)* })
            }
        }
    )*};
}
