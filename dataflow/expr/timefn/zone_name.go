package timefn

import (
	"archive/zip"
	"bytes"
	_ "embed" // of the time zones
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/dataflow/expr/kernel"
	"github.com/millrace/millrace/internal/fault"
)

// zoneFinder returns the time zone of a name.
type zoneFinder func(name string) (*time.Location, error)

// zoneMemo remembers the zone that was named last.
type zoneMemo struct {
	find  zoneFinder
	name  string
	zone  *time.Location
	err   error
	known bool
}

func (m *zoneMemo) of(name []byte) (*time.Location, error) {
	if !m.known || m.name != string(name) {
		m.name, m.known = string(name), true
		m.zone, m.err = m.find(m.name)
	}
	return m.zone, m.err
}

// The time zones come with the program: a machine's own may differ from another's, and a view's result with them.
//
//go:embed zoneinfo.zip
var zoneinfo []byte

var zoneFiles = sync.OnceValue(func() map[string]*zip.File {
	m := map[string]*zip.File{}
	r, err := zip.NewReader(bytes.NewReader(zoneinfo), int64(len(zoneinfo)))
	if err != nil {
		return m
	}
	for _, f := range r.File {
		m[string(bytes.ToLower([]byte(f.Name)))] = f
	}
	return m
})

// isoZone is zoneOf where an offset has ISO's sign: positive is east of Greenwich.
func isoZone(name string) (*time.Location, error) {
	if name == "" || name[0] != '-' && name[0] != '+' {
		if name != "" && name[0] >= '0' && name[0] <= '9' {
			return nil, fault.SQL(fault.Invalid, "22023", `invalid input syntax for type numeric time zone: %q; write + or - in front of it`, kernel.Abbreviate([]byte(name)))
		}
		return zoneOf(name)
	}
	m := isoOffset.FindStringSubmatch(name)
	if m == nil && strings.Trim(name[1:], "0123456789:") != "" {
		return zoneOf(name)
	}
	if m == nil {
		return nil, fault.SQL(fault.Invalid, "22023", "numeric time zone %q out of range", kernel.Abbreviate([]byte(name)))
	}
	seconds := 0
	for _, part := range m[1:] {
		n, _ := strconv.Atoi(part) // of digits, or nothing
		seconds = seconds*60 + n
	}
	if name[0] == '-' {
		seconds = -seconds
	}
	return time.FixedZone(name, seconds), nil
}

var isoOffset = regexp.MustCompile(`^[+-](0?\d|1[0-5])(?::?([0-5]\d)(?::([0-5]\d))?)?$`)

// zoneOf returns the zone of a name, in any case. As in PostgreSQL an abbreviation comes before a region of the same name: CET is an
// hour ahead of UTC all year.
func zoneOf(name string) (*time.Location, error) {
	if l := abbreviated(name); l != nil {
		return l, nil
	}
	return loadZone(name)
}

// loadZone is zoneOf without abbreviations.
func loadZone(name string) (*time.Location, error) {
	unknown := fault.SQL(fault.Invalid, "22023", "time zone %q not recognized; write a name such as Europe/Zurich, or UTC", kernel.Abbreviate([]byte(name)))
	f := zoneFiles()[string(bytes.ToLower([]byte(name)))]
	if f == nil { // a region comes first, because one such as EST5EDT has its history
		if l := posixZone(name); l != nil {
			return l, nil
		}
		return nil, unknown
	}
	r, err := f.Open()
	if err != nil {
		return nil, unknown
	}
	defer r.Close()
	const maxZone = 1 << 20 // bytes
	data, err := io.ReadAll(io.LimitReader(r, maxZone))
	if err != nil {
		return nil, unknown
	}
	l, err := time.LoadLocationFromTZData(f.Name, data)
	if err != nil {
		return nil, unknown
	}
	return l, nil
}

// zoneOffsets is the abbreviations that PostgreSQL knows by default, behind their offset.
const zoneOffsets = `
	-10:00 HST TAHT
	-09:30 MART
	-09:00 AKST GAMT
	-08:00 AKDT PST
	-07:00 MST PDT
	-06:00 CST MDT GALT
	-05:00 ACT COT CDT EST PET
	-04:00 BOT EDT AMT AST
	-03:30 NFT NST
	-03:00 BRA BRT CLST GFT PMST PYST UYT WGT ADT
	-02:30 NDT
	-02:00 BRST FNT PMDT UYST WGST
	-01:00 EGT FNST AZOT
	+00:00 EGST AZOST GMT UCT UT UTC Z ZULU WET
	+01:00 WAT BST CET MET MEZ WETDST
	+02:00 SAST IST BDST CEST CETDST EET MEST MESZ METDST
	+03:00 EAT IDT EEST EETDST FET
	+03:30 IRT
	+04:00 MSD MUT RET SCT
	+04:30 AFT
	+05:00 PKT TJT UZT MUST MVT TFT
	+05:45 NPT
	+06:00 ALMT BDT BTT KGST PKST UZST XJT YEKST
	+06:30 MMT
	+07:00 ALMST ICT WAST CXT
	+08:00 BNT BORT CCT HKT MYT PHT AWST WADT
	+08:45 ACWST
	+09:00 JAYT JST KST ULAST AWSST WDT PWT
	+09:30 ACST CAST
	+10:00 DDUT KDT AEST LIGT CHUT MPT PGT TRUT YAPT
	+10:30 ACSST ACDT CADT LHST SADT
	+11:00 AESST AEDT PONT VUT
	+12:00 NZT FJT GILT MHT NZST TVT WAKT WFT
	+12:45 CHAST
	+13:00 FJST NZDT TOT
	+13:45 CHADT
`

// zoneRegions is the abbreviations whose offset has changed over the years, and the regions that say when.
const zoneRegions = `
	ART America/Argentina/Buenos_Aires CLT America/Santiago GYT America/Guyana PYT America/Asuncion VET America/Caracas
	DAVT Antarctica/Davis MAWT Antarctica/Mawson ANAT Asia/Anadyr AZT Asia/Baku GET Asia/Tbilisi
	IRKT Asia/Irkutsk KGT Asia/Bishkek KRAT Asia/Krasnoyarsk LKT Asia/Colombo MAGT Asia/Magadan
	NOVT Asia/Novosibirsk OMST Asia/Omsk PETT Asia/Kamchatka SGT Asia/Singapore TMT Asia/Ashgabat
	ULAT Asia/Ulaanbaatar VLAT Asia/Vladivostok YAKT Asia/Yakutsk YEKT Asia/Yekaterinburg FKT Atlantic/Stanley
	MSK Europe/Moscow VOLT Europe/Volgograd IOT Indian/Chagos CKT Pacific/Rarotonga EAST Pacific/Easter
	KOST Pacific/Kosrae LINT Pacific/Kiritimati NUT Pacific/Niue TKT Pacific/Fakaofo
`

var abbreviations = sync.OnceValue(func() map[string]string {
	m := map[string]string{}
	for line := range strings.Lines(strings.TrimSpace(zoneOffsets)) {
		offset, names, _ := strings.Cut(strings.TrimSpace(line), " ")
		for name := range strings.FieldsSeq(names) {
			m[name] = offset
		}
	}
	regions := strings.Fields(zoneRegions)
	for i := 0; i+1 < len(regions); i += 2 {
		m[regions[i]] = regions[i+1]
	}
	return m
})

// abbreviated returns the zone of an abbreviation, in any case; nil: it is none.
func abbreviated(name string) *time.Location {
	stands := abbreviations()[strings.ToUpper(name)]
	if stands == "" {
		return nil
	}
	find := loadZone
	if stands[0] == '+' || stands[0] == '-' {
		find = isoZone
	}
	l, err := find(stands)
	if err != nil {
		return nil
	}
	return l
}
