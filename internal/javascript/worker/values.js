// Evaluates to the function that adapts a user's function to JSON input and output, by the SQL types of its signature.
(function () {
  'use strict';

  const MARK = '\0'; // begins a number that is passed as a string; see numbers.go
  const isMarked = value => typeof value === 'string' && value[0] === MARK;
  const toNumber = value => Number(isMarked(value) ? value.slice(1) : value);
  const isObject = value => typeof value === 'object' && value !== null;
  const isDate = type => type.kind === 'date' || type.kind.startsWith('timestamp');

  // The digits of the long numbers in the current call's JSON arguments, so that a result which passes one on is exact. An integer's key is its
  // text. Any other number's key is its member name and its nearest double. It is null if the arguments have no long numbers.
  let digits = null;

  function readJSON(value, name, type) {
    if (isObject(value)) {
      for (const key of Object.keys(value)) {
        value[key] = readJSON(value[key], key, Array.isArray(value) ? type : type?.fields?.find(field => field.name === key));
      }
      return value;
    }
    if (!isMarked(value) && typeof value !== 'number') return value;
    const number = toNumber(value), text = isMarked(value) ? value.slice(1) : String(value);
    // JSONB writes 6.02e23 as an integer, but it is a measurement and no ID.
    const rounded = type?.kind === 'double precision' || /^-?\d{17}0{5,}$/.test(text) && Number.isFinite(number);
    if (!Number.isSafeInteger(number) && !rounded && /^-?\d+$/.test(text)) {
      digits.set(text, text);
      return BigInt(text);
    }
    const key = name + ':' + number, plain = t => t.replace(/(\.\d*?)0+$/, '$1').replace(/\.$/, '');
    const other = digits.get(key);
    digits.set(key, other === undefined || other !== null && plain(other) === plain(text) ? text : null);
    return number;
  }

  function readArgument(value, type) {
    if (value === null) return null;
    if (type.kind === 'jsonb' || type.fields) return digits ? readJSON(value, 'result', type) : value;
    if (Array.isArray(value)) return value.map(element => readArgument(element, type));
    switch (type.kind) {
      case 'bigint':
        if (!Number.isSafeInteger(toNumber(value))) {
          throw new RangeError('a JavaScript number cannot hold this BIGINT exactly; pass the argument as TEXT and convert it with BigInt()');
        }
        return toNumber(value);
      case 'numeric':
      case 'double precision':
        return toNumber(value);
      case 'geometry':
        return digits ? readJSON(value, 'result') : value;
    }
    if (!isDate(type)) return value;
    if (value.endsWith('infinity')) return value[0] === '-' ? -Infinity : Infinity;
    const date = new Date(value);
    if (Number.isNaN(date.getTime()) || value.endsWith('BC')) throw new RangeError(`${value} cannot be passed as a Date; pass the argument as TEXT`);
    return date;
  }

  // JSON.stringify would write these collections as objects without their elements, or with indexes as names.
  function plainCollection(value) {
    if (value instanceof Map) return Object.fromEntries(value);
    if (value instanceof ArrayBuffer) return Array.from(new Uint8Array(value));
    if (value instanceof DataView) return Array.from(new Uint8Array(value.buffer, value.byteOffset, value.byteLength));
    if (value instanceof Promise) throw new TypeError('the result cannot be a Promise');
    return Array.isArray(value) || value instanceof String || typeof value[Symbol.iterator] !== 'function' ? value : Array.from(value);
  }

  function replacer(name, value) {
    if (isObject(value)) return plainCollection(value);
    if (typeof value === 'bigint') return (digits?.has(String(value)) ? MARK : '') + value;
    if (typeof value !== 'number') return value;
    if (!Number.isFinite(value)) return String(value); // JSON has no notation for it, and SQL reads the string
    const text = digits?.get(name + ':' + value);
    if (text === null) throw new RangeError(`a JavaScript number cannot distinguish the values of "${name}"; pass the argument as TEXT`);
    return text === undefined ? value : MARK + text;
  }

  function writeBytes(value) {
    if (!Array.isArray(value) || !value.every(byte => Number.isInteger(byte) && byte >= 0 && byte < 256)) {
      throw new TypeError('a BYTEA result must be a Uint8Array, an ArrayBuffer, an array of bytes or a string');
    }
    return '\\x' + value.map(byte => byte.toString(16).padStart(2, '0')).join('');
  }

  function writeStruct(value, fields) {
    if (!isObject(value) || Array.isArray(value)) throw new TypeError('a STRUCT result must be an object');
    const keys = Object.keys(value), row = Object.create(null);
    for (const field of fields) {
      // SQL folds unquoted names to lower case.
      const key = keys.includes(field.name) ? field.name : keys.find(k => k.toLowerCase() === field.name && !fields.some(f => f.name === k));
      if (key !== undefined) row[field.name] = writeResult(value[key], field, field.array);
    }
    return row;
  }

  // SQL reads the elements of a JSONB[] from strings. It would take a nested array for another dimension.
  function writeDocument(value, index) {
    if (value === null || value === undefined) return null;
    const text = JSON.stringify({[index]: value}, replacer).slice(`{"${index}":`.length, -1);
    return digits ? text.replace(/"\\u0000([^"]*)"/g, '$1') : text;
  }

  function writeResult(value, type, isArray) {
    if (value === null || value === undefined) return null;
    if (typeof value === 'function' || typeof value === 'symbol') throw new TypeError(`the result cannot be a ${typeof value}`);
    if (isObject(value)) value = typeof value.toJSON === 'function' ? value.toJSON() : plainCollection(value);
    if (isArray) {
      if (!Array.isArray(value)) return value;
      return value.map(type.kind === 'jsonb' ? writeDocument : element => writeResult(element, type, Array.isArray(element)));
    }
    if (type.fields) return writeStruct(value, type.fields);
    if (type.kind === 'bytea' && isObject(value)) return writeBytes(value);
    // The shortest digits that identify a large double are not those of its value.
    const whole = type.kind === 'bigint' || type.kind === 'numeric' && typeof value === 'number' && Math.abs(value) < 1e21;
    return whole && Number.isInteger(value) && !Number.isSafeInteger(value) ? BigInt(value) : value;
  }

  return (userFunction, signature) => {
    const types = JSON.parse(signature);
    return text => {
      digits = text.includes('"\\u0000') ? new Map() : null;
      const args = JSON.parse(text);
      for (let i = 0; i < args.length; i++) args[i] = readArgument(args[i], types.args[i]);
      return JSON.stringify({result: writeResult(userFunction(...args), types.result, types.result.array)}, replacer);
    };
  };
})();
