module coracle.dev/tests

go 1.24

require coracle.dev/client v0.5.0

// For go vet. The tests put the package in its place.
replace coracle.dev/client => ../../../clients/go
