module coracle.dev/client

go 1.24
