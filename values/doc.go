// Package values has the value codecs that come with the SDK: encryption, also with a key for each tenant, and offloading of large values to a store of your own.
// Pass them to switchyard.WithValueCodecs, encryption first. docs/guides/values.md says what stays readable, and how to rotate keys.
package values
