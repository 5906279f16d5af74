// Package method is the table of the public rpcs. A row says who may call a method, how much memory
// its response needs, what must be removed from the response, and how the audit log describes it.
// The frontend, the gateway, package direct and the console all read this table.
//
// To add an rpc, add a row to [All]. Tests fail for an rpc without a row, and for a response that
// can hold payloads, headers or errors of tasks but has the redaction [None].
package method
