//! How each language makes a plugin.

pub(crate) mod c;
pub(crate) mod go;
pub(crate) mod javascript;
pub(crate) mod python;
pub(crate) mod rust;
pub(crate) mod zig;

/// The templates of a language, from its folder.
macro_rules! templates {
    ($folder:literal $extension:literal $($name:literal)+) => {
        &[$((
            $name,
            include_str!(concat!("../../sdk/", $folder, "/templates/", $name, ".", $extension)),
        ),)+]
    };
}

/// Files of a language's SDK, and where they go in a project.
macro_rules! files {
    ($($path:literal = $file:literal)+) => {
        &[$(($path, include_str!(concat!("../../sdk/", $file))),)+]
    };
}

pub(crate) use {files, templates};
