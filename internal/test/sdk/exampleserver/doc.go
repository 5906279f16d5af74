// Exampleserver runs nodes for the SDK's examples, which must not import the server. For each line
// on its standard input, it starts an empty node in memory and prints the address. It exits when
// its input ends.
package main
