// Package show writes texts, numbers, times and charts as the console shows them. Whatever it returns as HTML is safe
// for any input.
package show
