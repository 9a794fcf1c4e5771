package coracle

import (
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"
)

// zoneNote is the prefix of the annotation that holds the name of a fixed zone. Other SDKs ignore the annotation.
const zoneNote = "zone "

// time writes a time. tagged adds a `~#time` tag, which a time in an interface needs.
func (w *writer) time(t time.Time, tagged bool) {
	if t.Location() == time.UTC && !tagged {
		begin := len(w.out)
		w.out = append(t.AppendFormat(append(w.out, '"'), time.RFC3339Nano), '"')
		w.nonstandard = w.nonstandard || w.out[begin+len(`"2006`)] != '-'
		return
	}
	text, fixedZone := w.formatTime(t)
	write := func() { w.text(text) }
	if tagged {
		write = func() { w.tagText("time", text) }
	}
	if fixedZone {
		w.tagNamed("as", zoneNote+t.Location().String(), write)
	} else {
		write()
	}
}

// formatTime formats a time as RFC 3339, with extensions where needed. fixedZone is true if the text alone does not
// preserve a fixed zone.
//
// UTC is written as "Z" and time.Local as "+00:00", because == and map keys distinguish them.
func (w *writer) formatTime(t time.Time) (text string, fixedZone bool) {
	if w.use == forTimerKey {
		t = t.UTC()
	}
	zone := t.Location()
	_, offset := t.Zone()
	layout := "2006-01-02T15:04:05.999999999-07:00"
	if offset == 0 && (zone == time.UTC || w.pass == plainPass) {
		layout = time.RFC3339Nano
	}
	if offset%60 != 0 {
		text = t.Format("2006-01-02T15:04:05.999999999") + formatOffset(offset)
	} else {
		text = t.Format(layout)
	}
	w.nonstandard = w.nonstandard || offset%60 != 0 || max(offset, -offset) >= 24*3600 || text[4] != '-'
	if zone == time.UTC || zone == time.Local || w.pass == plainPass {
		return text, false
	}
	if from, until := t.ZoneBounds(); from.IsZero() && until.IsZero() {
		_, local := t.Local().Zone()
		return text, zone.String() != "" || offset == local
	}
	w.nonstandard = true
	return text + "[" + zone.String() + "]", false
}

func formatOffset(offset int) string {
	sign := '+'
	if offset < 0 {
		sign, offset = '-', -offset
	}
	return fmt.Sprintf("%c%02d:%02d:%02d", sign, offset/3600, offset/60%60, offset%60)
}

// parseTime is the reverse of formatTime.
func (r *reader) parseTime(whole string) (time.Time, *fault) {
	// With this length and a two-digit hour, a text has at most nine decimals.
	const longest, colon = len("2006-01-02T15:04:05.999999999Z"), len("2006-01-02T15")
	if colon < len(whole) && len(whole) <= longest && whole[colon] == ':' && r.note == "" {
		if t, err := time.Parse(time.RFC3339, whole); err == nil {
			return t, nil
		}
	}
	text, zone, hasZone := strings.Cut(whole, "[")
	_, fraction, _ := strings.Cut(strings.Replace(text, ",", ".", 1), ".")
	if digits := fraction[:afterDigits([]byte(fraction), 0)]; len(strings.TrimRight(digits, "0")) > 9 {
		return time.Time{}, faultf("%.*q is finer than a time.Time", maxShown, whole)
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		var ok bool
		if t, ok = parseWideTime(text); !ok {
			return t, faultf("want a time such as \"2026-12-27T10:00:00Z\", not %.*q", maxShown, whole)
		}
	}
	_, offset := t.Zone()
	if name, fixed := strings.CutPrefix(r.note, zoneNote); fixed {
		return t.In(time.FixedZone(name, offset)), nil
	}
	if !hasZone {
		return t, nil
	}
	zone, closed := strings.CutSuffix(zone, "]")
	if zones[zone] == nil {
		loaded, err := time.LoadLocation(zone)
		if err != nil || !closed {
			return t, faultf("the zone %.*q is not known to this release of Go", maxShown, zone)
		}
		if len(zones) == maxZones {
			clear(zones)
		}
		zones[zone] = loaded
	}
	return t.In(zones[zone]), nil
}

// maxZones limits the zone cache. It exceeds the number of zones in the time zone database.
const maxZones = 1000

// zones caches locations, which are expensive to load.
var zones = map[string]*time.Location{}

// parseWideTime parses a time whose year or offset is outside the range of RFC 3339.
func parseWideTime(text string) (time.Time, bool) {
	const leapYear = "2000"
	if text == "" {
		return time.Time{}, false
	}
	yearEnd, clockEnd := afterDigits([]byte(text), 1), strings.LastIndexAny(text, "Z+-")
	year, err := strconv.Atoi(text[:yearEnd])
	if err != nil || yearEnd < len(leapYear) || clockEnd <= yearEnd {
		return time.Time{}, false
	}
	clock, err := time.Parse("2006-01-02T15:04:05", leapYear+text[yearEnd:clockEnd])
	if err != nil {
		return clock, false
	}
	zone := time.UTC
	if text[clockEnd:] != "Z" {
		var hours, minutes, seconds uint32
		var rest string
		read, _ := fmt.Sscanf(text[clockEnd+1:], "%d:%d:%d%s", &hours, &minutes, &seconds, &rest)
		offset := int(hours)*3600 + int(minutes)*60 + int(seconds)
		if text[clockEnd] == '-' {
			offset = -offset
		}
		if spelled := formatOffset(offset); read < 2 || spelled != text[clockEnd:] && spelled != text[clockEnd:]+":00" {
			return clock, false
		}
		zone = time.FixedZone("", offset)
	}
	t := time.Date(year, clock.Month(), clock.Day(), clock.Hour(), clock.Minute(), clock.Second(), clock.Nanosecond(),
		zone)
	_, offset := t.Zone()
	if _, local := t.Local().Zone(); zone != time.UTC && offset == local {
		t = t.Local()
	}
	return t, t.Day() == clock.Day()
}

// formatSeconds formats a duration as decimal seconds, the content of a `~#duration` tag.
func formatSeconds(length time.Duration) string {
	seconds := big.NewRat(int64(length), int64(time.Second)).FloatString(9)
	return strings.TrimSuffix(strings.TrimRight(seconds, "0"), ".")
}

// parseDuration accepts decimal seconds, such as "1.5", and the syntax of time.ParseDuration.
func parseDuration(text string) (time.Duration, bool) {
	if !isNumber([]byte(text)) {
		length, err := time.ParseDuration(text)
		return length, err == nil
	}
	whole, fraction, _ := strings.Cut(text, ".")
	if fraction = strings.TrimRight(fraction, "0"); len(fraction) > 9 {
		return 0, false
	}
	nanoseconds, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", 9-len(fraction)), 10, 64)
	return time.Duration(nanoseconds), err == nil
}
