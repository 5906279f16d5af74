//go:build !race

package tier

// RaceDetector says whether the program is built with -race.
const RaceDetector = false
