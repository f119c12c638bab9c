# Writes the files of TestFiles with the libraries that users have. Run it in this directory.
import datetime as dt, decimal
import pyarrow as pa, pyarrow.parquet as pq, duckdb, fastavro, openpyxl, xlsxwriter
from openpyxl.utils.datetime import CALENDAR_MAC_1904
D=decimal.Decimal
rows=[dict(id=9007199254740993,zip='01234',name='Zoë "Z"',amount=D('12.50'),ratio=0.1+0.2,paid=True,day=dt.date(2025,2,1),at=dt.datetime(2025,2,1,10,0,0,123000,tzinfo=dt.timezone.utc),tags=['a','b'],raw=b'\0\xff'),
dict(id=2,zip='99999',name=None,amount=D('-0.05'),ratio=1e300,paid=False,day=dt.date(1969,12,31),at=dt.datetime(2025,2,1,7,30,tzinfo=dt.timezone.utc),tags=[],raw=None)]
t=pa.Table.from_pylist(rows,schema=pa.schema([('id',pa.int64()),('zip',pa.string()),('name',pa.string()),('amount',pa.decimal128(10,2)),('ratio',pa.float64()),('paid',pa.bool_()),('day',pa.date32()),('at',pa.timestamp('us','UTC')),('tags',pa.list_(pa.string())),('raw',pa.binary())]))
pq.write_table(t,'files/pyarrow.parquet',store_schema=False)
pq.write_table(t,'files/pyarrow-v2.parquet',store_schema=False,compression='zstd',data_page_version='2.0',use_dictionary=False,column_encoding={'id':'DELTA_BINARY_PACKED','zip':'DELTA_BYTE_ARRAY','name':'DELTA_LENGTH_BYTE_ARRAY','ratio':'BYTE_STREAM_SPLIT'})
duckdb.sql("copy (select * from t) to 'files/duckdb.parquet' (compression gzip)")
n=lambda x:['null',x]
sch={'type':'record','name':'r','fields':[{'name':k,'type':v} for k,v in dict(id='long',zip='string',name=n('string'),amount={'type':'bytes','logicalType':'decimal','precision':10,'scale':2},ratio='double',paid='boolean',day={'type':'int','logicalType':'date'},at={'type':'long','logicalType':'timestamp-micros'},tags={'type':'array','items':'string'},raw=n('bytes')).items()]}
for c in ['null','deflate','snappy','bzip2','zstandard']:
    fastavro.writer(open(f'files/fastavro-{c}.avro','wb'),sch,rows,codec=c)
for name,epoch in [('openpyxl',None),('openpyxl-1904',CALENDAR_MAC_1904)]:
    wb=openpyxl.Workbook(); ws=wb.active; ws.title='Cover'; ws['A1']='Read me'
    if epoch: wb.epoch=epoch
    ws=wb.create_sheet('Orders'); ws['B1']='Orders in February'; ws['B2']='Exported'; ws['C2']=dt.date(2025,3,1)
    for r,row in enumerate([['Order No.','Zip','Amount','Paid','Day','Time','Opens','=1+1'],[1,1234,12.34,True,dt.date(2025,2,1),dt.datetime(2025,2,1,10,0,1),dt.time(9,30),'=B5*2'],[2,99999,1000,False,dt.date(2025,2,2),dt.datetime(2025,2,2),dt.time(23,59,59),None]]):
        for c,v in enumerate(row): ws.cell(4+r,2+c,v)
        ws.cell(4+r,3).number_format='00000'
    o=wb.create_sheet('Other'); o.append(['a']); o.append([1])
    wb.save(f'files/{name}.xlsx')
wb=xlsxwriter.Workbook('files/xlsxwriter.xlsx'); ws=wb.add_worksheet(); b=wb.add_format({'bold':1})
ws.write_row(0,0,['n','twice','note','day']); ws.write(1,0,21); ws.write_formula(1,1,'=A2*2',None,42); ws.write(1,2,'a\r\n<b> _x000D_'); ws.write(0,4,'rich'); ws.write_rich_string(1,4,'plain ',b,'bold'); ws.write_datetime(1,3,dt.date(2025,2,1),wb.add_format({'num_format':'[$-407]dd.mm.yyyy;@'}))
ws.write(2,0,1.5); ws.write_formula(2,1,'=A3*2',wb.add_format({'num_format':'0.0 "days"'}),3); ws.write_formula(2,2,'=1/0',None,'#DIV/0!'); wb.close()
