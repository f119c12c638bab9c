//go:build !purego

#include "go_asm.h"
#include "textflag.h"

// func expandVector(dst []byte, steps []step, row int) (n, left int)
//
// DI: the end of the output. DX: its highest value before a step. SI: the step. CX: the steps that are left. R8: the row.
TEXT ·expandVector(SB), NOSPLIT, $0-72
	MOVQ  dst_base+0(FP), DI
	MOVQ  dst_cap+16(FP), DX
	LEAQ  (-3*const_shortBytes)(DI)(DX*1), DX
	ADDQ  dst_len+8(FP), DI
	MOVQ  steps_base+24(FP), SI
	MOVQ  steps_len+32(FP), CX
	MOVQ  row+48(FP), R8
	TESTQ CX, CX
	JEQ   done

step:
	// AX: the index of the value.
	MOVL  R8, AX
	MOVQ  (step_codes+8)(SI), BX
	TESTQ BX, BX
	JEQ   indexed
	CMPQ  AX, BX
	JCC   done
	MOVQ  step_codes(SI), BX
	MOVL  (BX)(AX*4), AX

indexed:
	MOVQ  step_nulls(SI), BX
	TESTQ BX, BX
	JEQ   valid
	MOVQ  AX, R9
	SHRQ  $3, R9
	CMPQ  R9, (step_nulls+8)(SI)
	JCC   done

	MOVBLZX (BX)(R9*1), BX
	MOVL    AX, R9
	ANDL    $7, R9
	BTL     R9, BX
	JCC     done

valid:
	// R9: the value's offset. R10: its size. R11: the size of the text before it.
	INCQ AX
	CMPQ AX, (step_texts+texts_offsets+8)(SI)
	JCC  done
	MOVQ (step_texts+texts_offsets)(SI), BX
	MOVL -4(BX)(AX*4), R9
	MOVL (BX)(AX*4), R10
	SUBQ R9, R10
	CMPQ R10, $(2*const_shortBytes)
	JHI  done
	LEAQ (2*const_shortBytes)(R9), BX
	CMPQ BX, (step_texts+texts_bytes+16)(SI)
	JHI  done
	MOVQ (step_text+8)(SI), R11
	CMPQ R11, $const_shortBytes
	JHI  done
	CMPQ DI, DX
	JGT  done

	ADDQ    (step_texts+texts_bytes)(SI), R9
	VMOVDQU step_short(SI), Y0
	VMOVDQU (R9), Y1
	VMOVDQU 32(R9), Y2
	VMOVDQU Y0, (DI)
	ADDQ    R11, DI
	VMOVDQU Y1, (DI)
	VMOVDQU Y2, 32(DI)
	ADDQ    R10, DI
	ADDQ    $step__size, SI
	DECQ    CX
	JNE     step

done:
	VZEROUPPER
	SUBQ dst_base+0(FP), DI
	MOVQ DI, n+56(FP)
	MOVQ CX, left+64(FP)
	RET
