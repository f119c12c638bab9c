package exprtest

import "github.com/millrace/millrace/record"

// Samples has sample arguments of each type, as text.
var Samples = map[record.Type][]string{
	record.Boolean: {"true", "false", `\N`},
	record.BigInt: {"0", "1", "-1", "2", "3", "7", "-7", "10", "63", "64", "100", "-100", "2147483648", "3037000500",
		"9223372036854775807", "-9223372036854775808", `\N`},
	record.Double: {"0", "-0", "1", "-1", "0.5", "-0.5", "1.5", "2.5", "-2.5", "3.7", "0.1", "10000000000", "1e-10", "1e300",
		"-1e300", "1e-300", "123456.789", "4", "Infinity", "-Infinity", "NaN", "1e18", "9.3e18", "1700000000.123456", `\N`},
	record.Numeric: {"0", "0.00", "1", "-1", "1.0", "1.50", "-1.5", "2.5", "-2.5", "0.001", "3", "7", "-7.00", "10000", "9999",
		"9999.9999", "123456789.987654321", "-99999.9", "99999999999999999999.99", "0.00000000000000000001",
		"12345678901234567890123456789", "9223372036854775807.5", "0.5", "-0.5", "2", "NaN", "Infinity", "-Infinity", `\N`},
	record.Text: {"", "a", "abc", "ABC", "Hello World", "héllo wörld", "日本語テキスト", "a,b,,c", "  pad  ", "o", "l", "xyz",
		",", "foo bar-baz_QUX", "Éa", "abcabc", "🚀x", `\N`},
	record.Bytea: {`\x`, `\x00`, `\xdeadbeef`, `\x616263`, `\x5c7f80ff`, `\N`},
	record.TimestampTZ: {"2024-02-29 12:34:56.789012+00", "1970-01-01 00:00:00+00", "1969-12-31 23:59:59.999999+00",
		"2000-01-01 00:00:00+00", "2023-12-31 23:59:59+00", "2021-01-03 05:06:07.5+00", "0001-01-01 00:00:00+00",
		"0044-03-15 12:00:00+00 BC", "1900-03-01 00:00:00+00", "2001-01-01 00:00:00+00", "9999-12-31 23:00:00+00",
		"2024-01-31 10:00:00+00", "2016-02-29 00:00:01+00", "2015-11-30 17:18:19.202122+00", `\N`},
	record.IntervalT: {"0", "1 day", "24 hours", "1 month", "-1 month", "1 year 2 mons 3 days 04:05:06.789", "-3 days 10:00:00",
		"30 days", "100000 years", "1 mon -1 days", "36:00:00", "-00:00:00.000001", "13 mons 31 days 25:00:00", "00:15:00",
		"7 days", `\N`},
	record.JSONB: {`{}`, `[]`, `{"a": 1, "b": [1, 2, {"c": null}]}`, `[1, 2.50, "x", null, true, {"a": 1}]`, `"str\"ing"`, `12.340`,
		`12.34`, `null`, `true`, `{"a": {"b": "héllo"}}`, `[1, 2]`, `"x"`, `{"a": 1}`, `1e5`, `-7.5`, `\N`},
	record.Date: {"2024-02-29", "1970-01-01", "1969-12-31", "2000-01-01", "0001-01-01", "0044-03-15 BC", "9999-12-31", "2023-01-31", `\N`},
	record.Time: {"00:00:00", "24:00:00", "12:34:56.789012", "23:59:59.999999", "06:07:08.5", `\N`},
	record.Timestamp: {"2024-02-29 12:34:56.789012", "1970-01-01 00:00:00", "1969-12-31 23:59:59.999999", "2024-03-31 02:30:00",
		"2024-10-27 02:30:00", "0044-03-15 12:00:00 BC", "9999-12-31 23:00:00", "2024-01-31 10:00:00", `\N`},
	record.UUID: {"a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000", "ffffffff-ffff-ffff-ffff-ffffffffffff", `\N`},
	record.Inet: {"10.0.0.2", "10.0.0.10", "10.0.0.0/8", "10.1.2.3/8", "10.0.0.0/24", "192.168.1.5/24", "255.255.255.255", "0.0.0.0/0", "::1", "::/0", "2001:db8::1:0:0:1/64",
		"fe80::", "::ffff:10.0.0.2", "::10.0.0.2", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff", `\N`},
	record.CIDR:    {"10.0.0.0/8", "10.1.128.0/17", "10.0.0.2/32", "0.0.0.0/0", "224.0.0.0/4", `\N`},
	record.MACAddr: {"08:00:2b:01:02:03", "00:00:00:00:00:00", "ff:ff:ff:ff:ff:ff", `\N`},

	record.ArrayOf(record.BigInt):    {"{}", "{1}", "{1,2,3}", "{1,NULL,3}", "{NULL}", "{3,1,3,7}", "{{1,2,3},{4,NULL,6}}", "{{7,1,3}}", "{{{1,2}},{{3,4}}}", `\N`},
	record.ArrayOf(record.Text):      {"{}", `{a,"b c",NULL}`, `{abc}`, `{"NULL","",a}`, `{"a\"b","c\\d"}`, `{x,a,b}`, `{b,0}`, `{{a,b},{c,NULL}}`, `\N`},
	record.ArrayOf(record.Numeric):   {"{}", "{1.0,2}", "{1.00,2.00}", "{NaN,0.5}", "{Infinity,-Infinity}", "{{1.0,2}}", `\N`},
	record.ArrayOf(record.Double):    {"{}", "{1.5,-0}", "{0,NaN}", `\N`},
	record.ArrayOf(record.Date):      {"{}", "{2024-02-29,NULL}", `\N`},
	record.ArrayOf(record.JSONB):     {"{}", `{"{\"a\": 1}",NULL,"[1, 2]"}`, `\N`},
	record.ArrayOf(record.IntervalT): {"{}", `{"1 day","24:00:00"}`, `\N`},
	record.ArrayOf(record.Boolean):   {"{}", "{t,f,NULL}", "{f}", `\N`}, record.ArrayOf(record.Bytea): {"{}", `{"\\x00ff","\\x"}`, `\N`},
	record.ArrayOf(record.TimestampTZ): {"{}", `{"2024-02-29 12:00:00+00"}`, `\N`}, record.ArrayOf(record.Timestamp): {"{}", `{"2024-02-29 12:00:00"}`, `\N`},
	record.ArrayOf(record.Time): {"{}", "{12:00:00,NULL}", `\N`}, record.ArrayOf(record.UUID): {"{}", "{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}", `\N`},
	record.ArrayOf(record.Inet): {"{}", "{10.0.0.2,NULL,10.0.0.2/8}", `\N`}, record.ArrayOf(record.CIDR): {"{}", "{10.0.0.2/32}", `\N`}, record.ArrayOf(record.MACAddr): {"{}", "{08:00:2b:01:02:03}", `\N`},
}

// TimePatterns has sample patterns for to_char of a timestamp.
var TimePatterns = []string{"YYYY-MM-DD HH24:MI:SS", "YYYY-MM-DD\"T\"HH24:MI:SS.US\"Z\"", "Day, DD Month YYYY", "FMDay, FMDD FMMonth YYYY",
	"HH12:MI:SS AM", "hh:mi pm", "DDD IDDD IW WW W Q CC J", "IYYY-IW-ID", "Dy dy DY Mon mon MON RM rm", "MS US FF1 FF3 FF6", "DDth FMDDth FMDDTH",
	"Y,YYY YYY YY Y BC A.D. ad", "SSSS SSSSS", "TZ tz TZH:TZM OF", "\"quoted \\\" text\" YYYY", "plain xx yy", "", "FMHH24:FMMI:FMSS", "DAY MONTH day month", "a.m. P.M."}
