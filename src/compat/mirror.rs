//! Declares a released type together with its conversions: `of` from the current type, and
//! `current` back. The first block has the members that both share, and `except` the others.

/// A field under `except` says how it is computed. `current` gives all that is not shared.
macro_rules! mirror_struct {
    (
        #[$derive:meta] $name:ident { $($same:ident: $same_type:ty,)* }
        except |$new:ident| { $($field:ident: $type:ty = $value:expr,)* }
        current |$old:ident| { $($rest:tt)* }
    ) => {
        #[deprecated]
        #[$derive]
        pub struct $name {
            $(pub $field: $type,)*
            $(pub $same: $same_type,)*
        }

        #[allow(dead_code, clippy::needless_update)]
        impl $name {
            pub(super) fn of($new: now::$name) -> Self {
                Self { $($field: $value,)* $($same: $new.$same,)* }
            }

            pub(super) fn current(&self) -> now::$name {
                let $old = self;
                now::$name { $($same: $old.$same.clone(),)* $($rest)* }
            }
        }
    };
}

/// `of` and `current` have the arms for the variants that differ.
macro_rules! mirror_enum {
    (
        #[$derive:meta] $name:ident {
            $($same:ident $(($it:ident: $it_type:ty))? $({ $($field:ident: $type:ty),* })?,)*
        }
        except { $($others:tt)* }
        of -> $result:ty { $($of:tt)* }
        current { $($current:tt)* }
    ) => {
        #[deprecated]
        #[$derive]
        pub enum $name {
            $($same $(($it_type))? $({ $($field: $type),* })?,)*
            $($others)*
        }

        #[allow(clippy::trivially_copy_pass_by_ref)]
        impl $name {
            pub(super) fn of(new: now::$name) -> $result {
                <$result>::from(match new {
                    $(now::$name::$same $(($it))? $({ $($field),* })?
                        => Self::$same $(($it))? $({ $($field),* })?,)*
                    $($of)*
                })
            }

            pub(super) fn current(&self) -> now::$name {
                match self.clone() {
                    $($current)*
                    $(Self::$same $(($it))? $({ $($field),* })?
                        => now::$name::$same $(($it))? $({ $($field),* })?,)*
                }
            }
        }
    };
}

/// Functions whose first argument is a released type, and that need no other conversion than `of`.
macro_rules! delegate {
    ($first:ty; $(fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty $(= $of:expr)?;)*) => {$(
        #[deprecated]
        pub fn $name(first: &$first, $($arg: $type),*) -> $result {
            $(($of))?(now::$name(&first.current(), $($arg),*))
        }
    )*};
}
