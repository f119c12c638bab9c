package pgcatalog

import (
	"crypto/tls"
	"strings"
)

// PostgreSQL's statistics: there are the rows that joins look for, and what isn't counted is 0.

func fillTableStatistics(x *execution, add func(row)) {
	for _, r := range x.relations() {
		if !r.Plain {
			add(row{"relid": r.OID(), "schemaname": r.schema(), "relname": r.Name})
		}
	}
}

func fillIndexStatistics(x *execution, add func(row)) {
	for _, r := range x.relations() {
		for _, ix := range r.indexes() {
			add(row{"relid": r.OID(), "indexrelid": ix.oid, "schemaname": r.schema(), "relname": r.Name, "indexrelname": ix.name})
		}
	}
}

func fillDatabaseStatistics(x *execution, add func(row)) {
	add(row{"datid": int64(databaseOID), "datname": x.database, "numbackends": int64(1)})
}

// fillEncryption tells of this connection alone, in the words of PostgreSQL's TLS library.
func fillEncryption(x *execution, add func(row)) {
	state := x.src.Encryption()
	if state == nil {
		add(row{"pid": int64(x.backend), "ssl": false})
		return
	}
	bits := int64(256)
	cipher := tls.CipherSuiteName(state.CipherSuite)
	if strings.Contains(cipher, "AES_128") {
		bits = 128
	}
	r := row{"pid": int64(x.backend), "ssl": true, "version": strings.Replace(tls.VersionName(state.Version), "TLS ", "TLSv", 1), "cipher": cipher, "bits": bits}
	if len(state.PeerCertificates) > 0 {
		r["client_dn"], r["issuer_dn"] = state.PeerCertificates[0].Subject.String(), state.PeerCertificates[0].Issuer.String()
	}
	add(r)
}

func fillGSS(x *execution, add func(row)) {
	add(row{"pid": int64(x.backend), "gss_authenticated": false, "encrypted": false})
}
