//go:build !purego

#include "go_asm.h"
#include "textflag.h"

#define BYTES32(name, word) \
	DATA name+0(SB)/8, $word; \
	DATA name+8(SB)/8, $word; \
	DATA name+16(SB)/8, $word; \
	DATA name+24(SB)/8, $word; \
	GLOBL name(SB), RODATA|NOPTR, $32

BYTES32(quotes<>, 0x2222222222222222)
BYTES32(backslashes<>, 0x5c5c5c5c5c5c5c5c)
BYTES32(spaces<>, 0x2020202020202020)
BYTES32(zeros<>, 0x3030303030303030)
BYTES32(nines<>, 0x0909090909090909)

// The weights that combine digits into pairs, pairs into groups of four, and those into groups of eight.
BYTES32(tens<>, 0x010a010a010a010a)
BYTES32(hundreds<>, 0x0001006400010064)
BYTES32(tenThousands<>, 0x0001271000012710)

// The 16 bytes from offset n are a shuffle that moves the first n bytes to the end and clears the others.
DATA alignRight<>+0(SB)/8, $0x8080808080808080
DATA alignRight<>+8(SB)/8, $0x8080808080808080
DATA alignRight<>+16(SB)/8, $0x0706050403020100
DATA alignRight<>+24(SB)/8, $0x0f0e0d0c0b0a0908
GLOBL alignRight<>(SB), RODATA|NOPTR, $32

// func walkVector(b []byte, i int, e *jsonEdge, slots *jsonSlot) (stop *jsonEdge, at int)
//
// SI: b. DX: len(b). CX: the offset, at most DX. DI: the edge. R8: slots.
// R9: the end of the value. R10: jsonSlot.number.
TEXT ·walkVector(SB), NOSPLIT, $0-64
	MOVQ    b_base+0(FP), SI
	MOVQ    b_len+8(FP), DX
	MOVQ    i+24(FP), CX
	MOVQ    e+32(FP), DI
	MOVQ    slots+40(FP), R8
	LEAQ    alignRight<>(SB), R11
	VMOVDQU quotes<>(SB), Y5
	VMOVDQU backslashes<>(SB), Y6
	VMOVDQU spaces<>(SB), Y7

separator:
	// A batch is rarely in the cache, and the processor does not prefetch across pages.
	PREFETCHT0 2048(SI)(CX*1)

	MOVQ      jsonEdge_size(DI), R9
	VMOVDQU   (SI)(CX*1), Y0
	VPCMPEQB  jsonEdge_text(DI), Y0, Y0
	VPMOVMSKB Y0, AX
	CMPQ      R9, $32
	JHI       longSeparator

compared:
	ANDNQ jsonEdge_mask(DI), AX, AX
	JNE   alternative
	ADDQ  CX, R9
	CMPQ  R9, DX
	JHI   alternative
	MOVQ  R9, CX
	MOVQ  jsonEdge_next(DI), R12
	TESTQ R12, R12
	JEQ   closed
	CMPB  (SI)(CX*1), $0x22
	JNE   integer
	INCQ  R9

string:
	// Find the first quote, backslash, control character or non-ASCII byte. As signed bytes, the last two are less than a space.
	CMPQ      R9, DX
	JCC       stop
	VMOVDQU   (SI)(R9*1), Y0
	VPCMPEQB  Y0, Y5, Y1
	VPCMPEQB  Y0, Y6, Y2
	VPCMPGTB  Y0, Y7, Y3
	VPOR      Y1, Y2, Y2
	VPOR      Y2, Y3, Y3
	VPMOVMSKB Y3, AX
	ADDQ      $32, R9
	TESTL     AX, AX
	JEQ       string
	TZCNTL    AX, AX
	LEAQ      -31(R9)(AX*1), R9
	CMPQ      R9, DX
	JHI       stop
	CMPB      -1(SI)(R9*1), $0x22
	JNE       stop
	MOVQ      $const_slotString, R10

store:
	IMUL3Q $jsonSlot__size, jsonEdge_slot(DI), AX
	MOVL   CX, jsonSlot_start(R8)(AX*1)
	MOVL   R9, jsonSlot_end(R8)(AX*1)
	MOVQ   R10, jsonSlot_number(R8)(AX*1)
	MOVQ   R9, CX
	MOVQ   R12, DI
	JMP    separator

integer:
	// R13: a bit for each of the next 16 bytes that is not a digit, and for all bytes after them. BX: the number of digits.
	VMOVDQU   (SI)(CX*1), X0
	VPSUBB    zeros<>(SB), X0, X0
	VPMINUB   nines<>(SB), X0, X1
	VPCMPEQB  X0, X1, X1
	VPMOVMSKB X1, R13
	NOTL      R13
	TZCNTL    R13, BX
	TESTL     BX, BX
	JEQ       word
	ADDQ      BX, R9
	CMPQ      R9, DX
	JCC       stop

	// Only the number 0 may begin with a zero.
	CMPB (SI)(CX*1), $0x30
	JNE  integerEnd
	CMPL BX, $1
	JNE  stop

integerEnd:
	// A comma or a brace must follow. A 17th digit, an exponent and white space are left to the caller.
	MOVBLZX (SI)(R9*1), AX
	CMPB    AX, $0x2c
	JEQ     convert
	CMPB    AX, $0x7d
	JNE     fraction

convert:
	VPSHUFB    (R11)(BX*1), X0, X0
	VPMADDUBSW tens<>(SB), X0, X0
	VPMADDWD   hundreds<>(SB), X0, X0
	VPACKUSDW  X0, X0, X0
	VPMADDWD   tenThousands<>(SB), X0, X0
	VMOVQ      X0, R10
	MOVL       R10, AX
	SHRQ       $32, R10
	IMUL3Q     $100000000, AX, AX
	ADDQ       AX, R10
	JMP        store

fraction:
	CMPB   AX, $0x2e
	JNE    stop
	BLSRL  R13, R13
	TZCNTL R13, R13
	INCL   BX
	CMPL   R13, BX
	JEQ    stop
	LEAQ   (CX)(R13*1), R9

otherEnd:
	CMPQ    R9, DX
	JCC     stop
	MOVQ    $const_slotOther, R10
	MOVBLZX (SI)(R9*1), AX
	CMPB    AX, $0x2c
	JEQ     store
	CMPB    AX, $0x7d
	JEQ     store
	JMP     stop

word:
	ADDQ $4, R9
	MOVL (SI)(CX*1), AX
	CMPL AX, $0x6c6c756e // null
	JEQ  otherEnd
	CMPL AX, $0x65757274 // true
	JEQ  otherEnd
	CMPL AX, $0x736c6166 // fals
	JNE  stop
	INCQ R9
	CMPB 4(SI)(CX*1), $0x65
	JEQ  otherEnd
	JMP  stop

longSeparator:
	VMOVDQU   32(SI)(CX*1), Y0
	VPCMPEQB  (jsonEdge_text+32)(DI), Y0, Y0
	VPMOVMSKB Y0, BX
	SHLQ      $32, BX
	ORQ       BX, AX
	JMP       compared

alternative:
	MOVQ  jsonEdge_alt(DI), DI
	TESTQ DI, DI
	JNE   separator
	MOVQ  $-1, CX

closed:
	XORL DI, DI

stop:
	VZEROUPPER
	MOVQ DI, stop+48(FP)
	MOVQ CX, at+56(FP)
	RET
