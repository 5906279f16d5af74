// Package proxies has only tests. They run producers and workers through nginx, HAProxy and Caddy, with the configurations of
// docs/proxies.md, and against the servers of the releases. They need the flag -proxies, which `make proxies` sets.
package proxies
