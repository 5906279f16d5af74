// Package statuspage shows the load balancers of a process and the health of
// their endpoints, as a web page and as JSON.
package statuspage
