// Package asks has the messages of limit_asks.proto as plain structs, because a partition depends on no protocol. That file describes
// their fields, and package convert translates them. Terms and the last Answer are nil until the limit has answered.
package asks
