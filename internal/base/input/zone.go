package input

import (
	"regexp"
	"strings"
	"time"
)

// zoneWords are the words of IANA's names that are not a capital followed by small letters. Go offers no list of the names.
var zoneWords = strings.Fields(`au es of BajaNorte BajaSur ComodRivadavia DeNoronha DumontDUrville EasterIsland McMurdo
	ACT CDT CET CHAT CST EDT EET EST GB GMT HST IN LHI MDT MET MST NSW NZ PDT PRC PST ROC ROK SU UCT US UTC WET`)

var zoneWord = regexp.MustCompile(`[A-Za-z]+`)

// ZoneName spells the name of a time zone as IANA does: "america/new york" becomes "America/New_York". It does not check
// that the zone exists.
func ZoneName(text string) string {
	if len(text) > maxValueBytes {
		return text
	}
	return zoneWord.ReplaceAllStringFunc(strings.Join(strings.Fields(text), "_"), func(word string) string {
		for _, known := range zoneWords {
			if strings.EqualFold(word, known) {
				return known
			}
		}
		return strings.ToUpper(word[:1]) + strings.ToLower(word[1:])
	})
}

// placeName matches IANA's names for places, in upper case. Unlike an abbreviation, each has one meaning.
var placeName = regexp.MustCompile(`^[A-Z]+(/[A-Z][\w +-]*)+$`)

// Zone returns the time zone with an IANA name, which can be written in any case.
func Zone(text string) (*time.Location, error) { return time.LoadLocation(ZoneName(text)) }
