// Package recipes has only tests. They put the files of each page in docs/guides/recipes into an application, and run it with
// PostgreSQL, a server, a relay and a worker. The rest of each application is in testdata.
//
// They need the flag -recipes, which `make recipes` sets, and Debian's packages of Rails and Laravel.
package recipes
