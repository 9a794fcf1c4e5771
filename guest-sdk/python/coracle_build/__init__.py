"""The modules that `coracle build` runs around the author's code, in the plugin's own interpreter."""
