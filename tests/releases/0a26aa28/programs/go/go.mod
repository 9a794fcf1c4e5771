module coracle.dev/released

go 1.24

require coracle.dev/client v0.4.0

// For go vet. The test puts the package in its place.
replace coracle.dev/client => ../../../../../clients/go
