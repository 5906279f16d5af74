package port

import "net/url"

// Host returns the host of an address, whose port is optional.
func Host(address string) string { return (&url.URL{Host: address}).Hostname() }
