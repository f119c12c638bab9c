// Package usercode tests user-defined aggregates and JavaScript functions on the real binary.
package usercode
