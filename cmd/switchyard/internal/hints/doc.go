// Package hints suggests the next command when tasks have failed or moved. A failed lookup only drops its hint.
package hints
