// Package version says which version of Switchyard is running.
package version
