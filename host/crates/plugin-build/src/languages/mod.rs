//! The build steps for each plugin language.

pub(crate) mod c;
pub(crate) mod go;
pub(crate) mod javascript;
pub(crate) mod python;
pub(crate) mod rust;
pub(crate) mod zig;

/// Embeds the named templates from a language's SDK directory.
macro_rules! templates {
    ($folder:literal $extension:literal $($name:literal)+) => {
        &[$((
            $name,
            include_str!(concat!("../../sdk/", $folder, "/templates/", $name, ".", $extension)),
        ),)+]
    };
}

/// Embeds SDK files, each given as `"path in the project" = "path in the SDK"`.
macro_rules! files {
    ($($path:literal = $file:literal)+) => {
        &[$(($path, include_str!(concat!("../../sdk/", $file))),)+]
    };
}

pub(crate) use {files, templates};
