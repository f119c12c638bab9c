// Freezes everything that scripts share. Evaluates to the function that adapts a function without a signature to JSON input and output.
(function () {
  'use strict';

  // These prototypes cannot be reached from the global object, only from values that a script creates.
  const samples = [
    [][Symbol.iterator](), ''[Symbol.iterator](), new Map().entries(), new Set().entries(), ''.matchAll(/a/g),
    function* () {}, (function* () {})(), async function () {}, Object.getOwnPropertyDescriptor(arguments, 'callee').get,
  ];
  const shared = new Set([globalThis, ...samples]);
  for (const object of shared) {
    const reachable = [Object.getPrototypeOf(object)];
    for (const key of Reflect.ownKeys(object)) {
      const property = Object.getOwnPropertyDescriptor(object, key);
      reachable.push(property.value, property.get, property.set);
    }
    for (const value of reachable) {
      if (Object(value) === value) shared.add(value);
    }
  }

  // Assigning to a property that an object inherits from a frozen prototype throws, which would break ordinary code such as
  // counts['constructor'] = 1 or error.name = 'Mine'. Accessors define the property on the object instead.
  for (const prototype of [Object, Error, TypeError, RangeError, SyntaxError].map(type => type.prototype)) {
    for (const key of Reflect.ownKeys(prototype)) {
      const property = Object.getOwnPropertyDescriptor(prototype, key);
      if (!('value' in property)) continue;
      const accessors = {
        get() { return property.value; },
        set(value) { Object.defineProperty(this, key, {value, writable: true, enumerable: true, configurable: true}); },
      };
      Object.defineProperty(prototype, key, {get: Object.freeze(accessors.get), set: Object.freeze(accessors.set)});
    }
  }
  for (const object of shared) Object.freeze(object);

  const conversions = {
    number: Number,
    date: text => new Date(text),
    integer(value) {
      if (!Number.isSafeInteger(value)) {
        throw new RangeError('a JavaScript number cannot hold this BIGINT exactly; pass the argument as TEXT and convert it with BigInt()');
      }
      return value;
    },
  };
  const convert = (value, to) => {
    if (value === null) return null;
    return Array.isArray(value) ? value.map(element => convert(element, to)) : to(value);
  };

  // JSON has no notation for these values. SQL reads them from strings.
  const replacer = (key, value) => {
    const special = typeof value === 'bigint' || typeof value === 'number' && !Number.isFinite(value);
    return special ? String(value) : value;
  };

  return (userFunction, names) => {
    const to = names.map(name => conversions[name]);
    return text => {
      const args = JSON.parse(text);
      for (let i = 0; i < args.length; i++) {
        if (to[i]) args[i] = convert(args[i], to[i]);
      }
      return JSON.stringify({result: userFunction(...args)}, replacer);
    };
  };
})();
