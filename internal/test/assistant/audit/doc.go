// Package audit judges a run of examples/assistant by what its users and its provider have seen. It knows nothing of Switchyard.
package audit
