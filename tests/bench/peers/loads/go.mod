module loads

go 1.24

require coracle.dev/client v0.0.0

replace coracle.dev/client => ../../../../clients/go
