//go:build !purego

#include "textflag.h"

// PLANES loads the addresses of the four planes at AX, and clears the index AX.
#define PLANES \
	MOVQ 0(AX), R8 \
	MOVQ 8(AX), R9 \
	MOVQ 16(AX), R10 \
	MOVQ 24(AX), R11 \
	XORQ AX, AX

// JOIN sets Y0 to the eight numbers at index AX. Y4 is the mask.
#define JOIN \
	VPMOVZXBD (R8)(AX*1), Y0 \
	VPMOVZXBD (R9)(AX*1), Y1 \
	VPMOVZXBD (R10)(AX*1), Y2 \
	VPMOVZXBD (R11)(AX*1), Y3 \
	VPSLLD $8, Y1, Y1 \
	VPSLLD $16, Y2, Y2 \
	VPSLLD $24, Y3, Y3 \
	VPOR Y1, Y0, Y0 \
	VPOR Y3, Y2, Y2 \
	VPOR Y2, Y0, Y0 \
	VPAND Y4, Y0, Y0

// func join32(out *int32, n int, planes *[4]*byte, mask uint64, base int64, factor uint64)
TEXT ·join32(SB), NOSPLIT, $0-48
	MOVQ out+0(FP), DI
	MOVQ n+8(FP), CX
	MOVQ planes+16(FP), AX
	PLANES
	VMOVQ mask+24(FP), X4
	VMOVQ base+32(FP), X5
	VMOVQ factor+40(FP), X6
	VPBROADCASTD X4, Y4
	VPBROADCASTD X5, Y5
	VPBROADCASTD X6, Y6

loop:
	JOIN
	VPMULLD Y6, Y0, Y0
	VPADDD  Y5, Y0, Y0
	VMOVDQU Y0, (DI)(AX*4)
	ADDQ    $8, AX
	CMPQ    AX, CX
	JB      loop
	VZEROUPPER
	RET

// func join64(out *int64, n int, planes *[4]*byte, mask uint64, base int64, factor uint64)
TEXT ·join64(SB), NOSPLIT, $0-48
	MOVQ out+0(FP), DI
	MOVQ n+8(FP), CX
	MOVQ planes+16(FP), AX
	PLANES
	VMOVQ mask+24(FP), X4
	VMOVQ base+32(FP), X5
	VMOVQ factor+40(FP), X6
	VPBROADCASTD X4, Y4
	VPBROADCASTQ X5, Y5
	VPBROADCASTQ X6, Y6

loop:
	JOIN
	VEXTRACTI128 $1, Y0, X1
	VPMOVZXDQ    X0, Y0
	VPMOVZXDQ    X1, Y1
	VPMULUDQ     Y6, Y0, Y0
	VPMULUDQ     Y6, Y1, Y1
	VPADDQ       Y5, Y0, Y0
	VPADDQ       Y5, Y1, Y1
	VMOVDQU      Y0, (DI)(AX*8)
	VMOVDQU      Y1, 32(DI)(AX*8)
	ADDQ         $8, AX
	CMPQ         AX, CX
	JB           loop
	VZEROUPPER
	RET

// func highest32(codes *int32, n int) uint32
TEXT ·highest32(SB), NOSPLIT, $0-20
	MOVQ  codes+0(FP), SI
	MOVQ  n+8(FP), CX
	VPXOR Y0, Y0, Y0

loop:
	VPMAXUD -32(SI)(CX*4), Y0, Y0
	SUBQ    $8, CX
	JNZ     loop

	VEXTRACTI128 $1, Y0, X1
	VPMAXUD      X1, X0, X0
	VPSHUFD      $0x4e, X0, X1
	VPMAXUD      X1, X0, X0
	VPSHUFD      $0xb1, X0, X1
	VPMAXUD      X1, X0, X0
	VMOVD        X0, AX
	VZEROUPPER
	MOVL         AX, ret+16(FP)
	RET
